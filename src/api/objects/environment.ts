/** What depends on the kind of a function's code: its defaults, and the limits on its size. */

import { FndError, ignoreOperational } from '../../base/errors.ts'
import type { Bundles } from '../../cluster/files/bundle-port.ts'
import { commandsSetting, imageServiceOf } from '../../model/images/service.ts'
import type { FnInput } from '../../model/inputs.ts'
import { type ServiceManifest, serviceDefaults } from '../../model/manifests/service.ts'
import type { App, Config, Fn } from '../../model/objects.ts'
import { functionMemoryMbMax } from '../../model/settings/sections/instance.ts'
import { type FnDefaults, fnDefaults } from './validate.ts'

/** Limits of execve(2): one `NAME=value` with its NUL, and all variables with their pointers. */
const variableBytesMax = 128 * 1024
const environmentBytesMax = 2 * 1024 * 1024
/** Room for the variables that fnd, Docker and the image add. */
const reservedBytes = 32 * 1024
const pointerBytes = 8

const bundlePrefix = 'bundle:'

export interface EnvironmentDeps {
  readonly bundles: Pick<Bundles, 'get' | 'ensure'>
}

/** Gets the bundles that other nodes received, so that a deploy can read their manifests. */
export async function fetchBundles(
  { bundles }: Pick<EnvironmentDeps, 'bundles'>,
  inputs: readonly Pick<FnInput, 'image'>[],
): Promise<void> {
  for (const image of new Set(inputs.map(one => one.image ?? ''))) {
    if (!image.startsWith(bundlePrefix)) continue
    // A function may name a bundle that is uploaded later.
    await bundles.ensure?.(image.slice(bundlePrefix.length)).catch(ignoreOperational)
  }
}

/** The settings of a new function that names none. */
export function defaultsFor(
  { bundles }: EnvironmentDeps,
  {
    image = '',
    idle_timeout,
    annotations,
  }: Pick<FnInput, 'image' | 'idle_timeout' | 'annotations'>,
): FnDefaults {
  const processes = image.startsWith(bundlePrefix)
    ? (bundles.get(image.slice(bundlePrefix.length))?.manifest as ServiceManifest)?.processes
    : annotations?.[commandsSetting]
  if (!(processes instanceof Object)) return fnDefaults
  const { memoryMb, idleTimeoutS, isAlwaysOn } = serviceDefaults
  const limits = { ...fnDefaults, memory: memoryMb, idle_timeout: idleTimeoutS }
  // A deploy that sets one of these has decided when instances run.
  const hasChosen = Boolean(idle_timeout) || annotations?.['fnd.io/min-instances'] !== undefined
  if (hasChosen) return limits
  return 'web' in processes
    ? { ...limits, annotations: { 'fnd.io/always-on': isAlwaysOn } }
    : limits
}

/**
 * An image that could not start was deployed as a function. When it turns out to be a web service,
 * the settings that still have a function's defaults get those of a service.
 */
export function withServiceDefaults<Input extends FnInput>(
  deps: EnvironmentDeps,
  old: Fn,
  input: Input,
): Input {
  const wasImageFunction = !old.image.startsWith(bundlePrefix) && imageServiceOf(old) === undefined
  if (!wasImageFunction || !input.annotations?.[commandsSetting]) return input
  const hasIdleTimeout = old.idleTimeoutS !== fnDefaults.idle_timeout
  const idle_timeout = input.idle_timeout || (hasIdleTimeout ? old.idleTimeoutS : undefined)
  const annotations = { ...old.annotations, ...input.annotations }
  const defaults = defaultsFor(deps, { ...(idle_timeout && { idle_timeout }), annotations })
  const added = Object.entries(defaults.annotations ?? {}).filter(([key]) => !(key in annotations))
  return {
    ...input,
    memory: input.memory || (old.memoryMb === fnDefaults.memory ? defaults.memory : old.memoryMb),
    idle_timeout: idle_timeout ?? defaults.idle_timeout,
    annotations: { ...Object.fromEntries(added), ...input.annotations },
  }
}

/** Throws `FndError` if the memory or the config would prevent every instance from starting. */
export function checkFnStarts(
  { bundles }: Pick<EnvironmentDeps, 'bundles'>,
  app: Pick<App, 'config'>,
  fn: Fn,
): void {
  const kind = kindOf(fn.image, bundles)
  if (fn.memoryMb > functionMemoryMbMax && kind !== 'service' && imageServiceOf(fn) === undefined)
    throw new FndError('fn-memory-range', { field: 'memory' })
  // Modules receive config at run time, without a limit.
  if (kind === 'module') return
  const message = environmentError(fn.name, { ...app.config, ...fn.config })
  if (message !== undefined) throw new FndError('invalid-field', { field: 'config', message })
}

/** A bundle that is not on this node counts as a module. */
function kindOf(image: string, bundles: Pick<Bundles, 'get'>): unknown {
  if (!image.startsWith(bundlePrefix)) return 'image'
  const manifest = bundles.get(image.slice(bundlePrefix.length))?.manifest
  return manifest !== undefined && 'kind' in manifest ? manifest.kind : 'module'
}

function environmentError(fnName: string, config: Config): string | undefined {
  let bytes = reservedBytes
  for (const [name, value] of Object.entries(config)) {
    const own = Buffer.byteLength(name) + Buffer.byteLength(value) + 2
    if (own > variableBytesMax) {
      const max = variableBytesMax - 2
      return `config ${name.slice(0, 100)} is too long: programs accept at most ${max} bytes, including the name`
    }
    bytes += own + pointerBytes
  }
  if (bytes <= environmentBytesMax) return undefined
  return `config is too long for ${fnName}: programs accept at most 2 MB, including the app's config; shorten or remove a variable`
}
