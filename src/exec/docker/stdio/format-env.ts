/** The environment of containers that speak the older formats of Fn 0.3 and IronFunctions. */
import type { FnSpec } from '../../driver.ts'
import { type FormatCall, utf8From } from './format-call.ts'

/** What fnd sets itself, whatever the config says. */
const reservedNames: ReadonlySet<string> = new Set([
  'FN_APP_ID',
  'FN_APP_NAME',
  'FN_FN_ID',
  'FN_FN_NAME',
  'FN_FORMAT',
  'FN_LISTENER',
  'FN_MEMORY',
  'FN_TYPE',
])

type Env = Record<string, string>
type EnvSpec = Pick<
  FnSpec,
  'env' | 'format' | 'dialect' | 'fnName' | 'appName' | 'memoryMb' | 'milliCpus' | 'route'
>

/**
 * The environment of a container, for every format. A persistent container starts before its first
 * call, so it gets the conventional path of the function's trigger; each call carries the real one.
 */
export function containerEnv(spec: EnvSpec): Env {
  const env = spec.dialect === 'iron' ? toUpperCaseNames(spec.env) : { ...spec.env }
  if (spec.format === 'http-stream') return env
  const { path: route = `/${spec.fnName}`, tmpMb = 0 } = spec.route ?? {}
  const { milliCpus } = spec
  if (spec.dialect === 'iron') {
    return {
      APP_NAME: spec.appName,
      ROUTE: route,
      MEMORY_MB: String(spec.memoryMb),
      ...env,
    }
  }
  // 0 stands for no limit, as in Fn. FN_CPUS is set only where there is one.
  return {
    FN_TMPSIZE: String(tmpMb),
    ...env,
    ...(milliCpus && { FN_CPUS: `${milliCpus}m` }),
    FN_PATH: route,
  }
}

/** The environment of a container of the format `default`, which lives for this one call. */
export function callEnv(spec: EnvSpec, call: FormatCall): Env {
  const env = containerEnv(spec)
  if (spec.dialect === 'iron')
    return { ...env, ...ironCallEnv(call), ROUTE: spec.route?.path ?? call.path }
  Object.assign(env, {
    FN_PATH: call.path,
    FN_CALL_ID: call.id,
    FN_DEADLINE: call.deadline,
    FN_METHOD: call.method,
    FN_REQUEST_URL: call.url,
  })
  for (const [name, value] of joinHeaders(call.headers, ', ')) {
    // Fn set the first form; its documentation described the second, which shells can read.
    env[`FN_HEADER_${name}`] = value
    env[`FN_HEADER_${envName(name)}`] = value
  }
  return env
}

/** IronFunctions' variables for a call; with the config, also the headers of its format `http`. */
function ironCallEnv(call: FormatCall): Env {
  const env: Env = {
    METHOD: call.method,
    REQUEST_URL: call.url,
    CALL_ID: call.id,
  }
  for (const [name, value] of new URLSearchParams(call.parameters)) {
    env[`PARAM_${envName(name)}`] = value.replaceAll('\0', '')
  }
  for (const [name, value] of joinHeaders(call.headers, ' ')) env[`HEADER_${envName(name)}`] = value
  return env
}

function toUpperCaseNames(env: Readonly<Env>): Env {
  const named: Env = {}
  for (const [name, value] of Object.entries(env)) named[envName(name)] = value
  // A config name that becomes a reserved one in upper case does not override it.
  for (const name of reservedNames) {
    const value = env[name]
    if (value !== undefined) named[name] = value
    else delete named[name]
  }
  return named
}

function envName(name: string): string {
  return name.toUpperCase().replaceAll('-', '_')
}

function joinHeaders(headers: FormatCall['headers'], separator: string): Map<string, string> {
  const found = new Map<string, string>()
  for (const [name, value] of headers) {
    const before = found.get(name)
    const text = utf8From(value)
    found.set(name, before === undefined ? text : `${before}${separator}${text}`)
  }
  return found
}
