/** Checks that config fits into a program's environment, which the kernel bounds. */
import { FndError } from '../../errors.ts'
import type { App, Config, Fn } from '../../store/state/objects.ts'
import type { State } from '../../store/state/state.ts'
import type { Bundles } from '../fnd/bundles.ts'

/** execve(2): one `NAME=value` with its NUL, and all of them with their addresses. */
const variableBytesMax = 128 * 1024
const environmentBytesMax = 2 * 1024 * 1024
/** Room for the variables that fnd, Docker and the image add. */
const reservedBytes = 32 * 1024
const addressBytes = 8

const bundlePrefix = 'bundle:'

export interface EnvironmentParts {
  readonly state: Pick<State, 'fns'>
  readonly bundles: Pick<Bundles, 'get'>
}

/** Throws `FndError` when no instance of the function could start. */
export function checkFnStarts(
  { bundles }: Pick<EnvironmentParts, 'bundles'>,
  app: Pick<App, 'config'>,
  fn: Pick<Fn, 'image' | 'config'>,
): void {
  if (isModule(fn.image, bundles)) return
  const message = environmentFault({ ...app.config, ...fn.config })
  if (message !== undefined) throw new FndError('invalid-field', { field: 'config', message })
}

/** Checks every function of an app. Skipped while the app's config is small. */
export function checkAppStarts(parts: EnvironmentParts, app: Pick<App, 'id' | 'config'>): void {
  if (JSON.stringify(app.config).length < variableBytesMax / 4) return
  const limit = 100
  for (let after = ''; ; ) {
    const fns = parts.state.fns({ appId: app.id }, { after, limit })
    for (const fn of fns) checkFnStarts(parts, app, fn)
    const last = fns.at(-1)
    if (last === undefined || fns.length < limit) return
    after = last.name
  }
}

/** Modules get config while they run, without a limit. So may code that is not on this node. */
function isModule(image: string, bundles: Pick<Bundles, 'get'>): boolean {
  if (!image.startsWith(bundlePrefix)) return false
  const manifest = bundles.get(image.slice(bundlePrefix.length))?.manifest
  return manifest === undefined || !('kind' in manifest) || manifest.kind !== 'program'
}

function environmentFault(config: Config): string | undefined {
  let bytes = reservedBytes
  for (const [name, value] of Object.entries(config)) {
    const own = Buffer.byteLength(name) + Buffer.byteLength(value) + 2
    if (own > variableBytesMax) {
      const most = variableBytesMax - 2
      return `config ${name.slice(0, 100)} is too long: programs take at most ${most} bytes, with its name`
    }
    bytes += own + addressBytes
  }
  if (bytes <= environmentBytesMax) return undefined
  return 'config is too long: programs take at most 2 MB, with that of the app'
}
