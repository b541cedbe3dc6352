/** Warns of variables that cannot do what their author means, in any config or secret. */

import { StartError } from '../../base/errors.ts'
import { shellWord } from '../../base/shell-word.ts'
import {
  referencesIn,
  referenceTo,
  tcpPortsOf,
  withoutReferences,
} from '../../model/network/private-ports.ts'
import { namedGroupsOf } from '../../model/services/group-names.ts'
import { restoringSetting } from '../../model/settings/settings.ts'
import { notice } from '../../model/warnings/notices.ts'
import { ownerOfSecret } from '../../store/state/kinds/secrets/secrets.ts'
import type { AppState, Transition } from '../../store/state/transition.ts'
import type { Facts, Rule } from './rule.ts'

interface Variable {
  /** `''` for a variable of the app. */
  readonly fnId: string
  readonly kind: 'config' | 'secrets'
  readonly name: string
  /** For a secret, this is the encrypted value. */
  readonly value: string
}

export const portReferences: Rule = (transition, facts) => {
  const { before, after } = withoutRestore(transition)
  if (after === undefined) return []
  const ports = portsOf(after)
  const isSame = before === undefined || Bun.deepEquals(portsOf(before), ports)
  // A port that goes away affects functions that the command does not reach.
  return variablesOf(after, isSame ? reachedIn(transition) : after.fns.keys()).flatMap(one => {
    const value = plaintextOf(after, one, facts)
    const owner = after.fns.get(one.fnId)?.fn.name ?? `the app ${after.app.name}`
    const subject = `warning: ${one.kind === 'secrets' ? 'the secret ' : ''}${one.name} of ${owner}`
    // A deploy may create the app one step ahead of its services.
    const messages = (after.fns.size === 0 ? [] : referencesIn({ value }))
      .filter(port => !ports.has(referenceTo(port)))
      .map(
        port =>
          `${subject} has ${referenceTo(port)}, but the app has no service ${port.fnName} ` +
          `with --tcp ${port.port}`,
      )
    if (/\$\{tcp(?:-host|-port)?:/.test(withoutReferences(value)))
      messages.push(`${subject} has a reference that is not \${tcp:SERVICE:PORT}`)
    return messages.map(message => notice('port-reference-invalid', message))
  })
}

/**
 * A `REDIS_URL` that hides the app's own Redis often comes from a developer's env file. One that
 * was already set is taken as intended.
 */
export const hiddenRedis: Rule = transition => {
  const { before, after } = withoutRestore(transition)
  const urlsOf = (state: AppState) =>
    variablesOf(state, reachedIn(transition)).filter(({ name }) => name === 'REDIS_URL')
  const urls = after === undefined ? [] : urlsOf(after)
  if (urls.length === 0 || !after?.hasRedis()) return []
  const known = before?.hasRedis() ? urlsOf(before) : []
  const hiding = urls.find(one => !known.some(old => Bun.deepEquals(old, one)))
  if (hiding === undefined) return []
  const message =
    "warning: this REDIS_URL replaces that of the app's Redis in fnd; to use fnd's, remove it " +
    `with fnd ${hiding.kind} unset`
  return [notice('redis-url-replaced', message)]
}

/** A rotation on the app would otherwise miss these services, and nobody can read their values. */
export const overriddenSecrets: Rule = transition => {
  const { before, after } = withoutRestore(transition)
  if (before === undefined || after === undefined) return []
  const old = before.secretsOf('')
  return [...after.secretsOf('')].flatMap(([name, sealed]) => {
    if (old.get(name) === sealed) return []
    const owners = [...after.fns.values()].filter(({ fn }) => after.secretsOf(fn.id).has(name))
    return owners.map(({ fn }) => {
      const path = shellWord(`${after.app.name}/${fn.name}`)
      const message =
        `warning: ${fn.name} keeps its own secret ${name}; ` +
        `to give it the app's: fnd secrets unset ${path} ${name}`
      return notice('secret-overridden', message)
    })
  })
}

/** A restore writes an app piece by piece, so the app counts as created by its last step. */
function withoutRestore({ before, after }: Transition): Pick<Transition, 'before' | 'after'> {
  const ifWhole = (state: AppState | undefined) =>
    state?.app.annotations[restoringSetting] === 'true' ? undefined : state
  return { before: ifWhole(before), after: ifWhole(after) }
}

function reachedIn({ fns }: Transition): string[] {
  return fns.flatMap(({ after }) => after?.fn.id ?? [])
}

/** The variables of the app, and of the given functions. */
function variablesOf(state: AppState, fnIds: Iterable<string>): Variable[] {
  return ['', ...fnIds].flatMap(fnId => {
    const { config = {} } = fnId === '' ? state.app : (state.fns.get(fnId)?.wanted ?? {})
    const all = { config: Object.entries(config), secrets: [...state.secretsOf(fnId)] }
    return (['config', 'secrets'] as const).flatMap(kind =>
      all[kind].map(([name, value]) => ({ fnId, kind, name, value })),
    )
  })
}

/** A secret wins over config, and a function's own value over the app's. */
export function effectiveValueOf(
  state: AppState,
  fnId: string,
  name: string,
  facts: Facts,
): string | undefined {
  const all = variablesOf(state, [fnId]).filter(one => one.name === name)
  const found = all.findLast(one => one.kind === 'secrets') ?? all.at(-1)
  return found && plaintextOf(state, found, facts)
}

function portsOf({ app, fns }: AppState): Set<string> {
  const all = Array.from(fns.values(), ({ fn }) => fn)
  const services = all.map(fn => ({ name: fn.name, tcpPorts: tcpPortsOf(fn) }))
  const ports = [...services, ...namedGroupsOf(app.id, all)].flatMap(({ name, tcpPorts }) =>
    tcpPorts.map(port => referenceTo({ fnName: name, port })),
  )
  return new Set(ports)
}

function plaintextOf({ app }: AppState, one: Variable, { secrets }: Facts): string {
  if (one.kind === 'config') return one.value
  try {
    return secrets.open(one.value, ownerOfSecret({ appId: app.id, fnId: one.fnId }, one.name)) ?? ''
  } catch (cause) {
    // The start of an instance reports a secret that cannot be decrypted.
    if (!(cause instanceof StartError)) throw cause
    return ''
  }
}
