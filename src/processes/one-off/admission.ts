/** What a node checks before it runs a command, for `fnd exec`, `fnd enter` or a schedule. */
import { FndError } from '../../base/errors.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { Reservation } from '../../exec/memory/node-memory.ts'
import type { ExecParts } from '../../exec/parts.ts'
import { bundleHashOf } from '../../exec/specs/specs.ts'
import { imageServiceOf } from '../../model/images/service.ts'
import { containerBundleError } from '../../model/manifests/manifest.ts'
import { quotaMbOf } from '../../model/memory-quota.ts'
import type { FnRoute } from '../../store/state/state.ts'

const commandsMax = { node: 64, app: 16 }

/** Fetches the code. Rejects with `FndError` if it is of a kind that runs no commands. */
export async function requireCommandCode(cluster: ClusterParts, route: FnRoute): Promise<void> {
  if (imageServiceOf(route.fn) !== undefined) return
  const hash = bundleHashOf(route)
  if (hash === undefined) throw new FndError('exec-image')
  const { manifest } = await cluster.replicator.ensure(hash)
  if (manifest.kind === 'static') throw new FndError('exec-static')
  if (manifest.kind === 'image' || manifest.kind === 'files') throw containerBundleError()
}

/** A refusal that waiting for the node's memory can cure. */
export class MemoryShortage extends FndError {}

/** Returns the reason if too many commands are running. `others` has the route of each. */
export function checkCommandCount(
  route: FnRoute,
  others: readonly FnRoute[],
): FndError | undefined {
  const { app: forApp, node: inAll } = commandsMax
  const own = others.filter(one => one.app.id === route.app.id)
  if (own.length < forApp && others.length < inAll) return undefined
  const detail = `a node runs at most ${forApp} for an app and ${inAll} in all; wait for one to end`
  return new FndError('exec-no-room', { detail })
}

/** Returns the reason if there is no room. */
export function reserveForCommand(
  exec: ExecParts,
  route: FnRoute,
  others: readonly FnRoute[],
): Reservation | FndError {
  const { app, fn } = route
  const refuse = (detail: string) => new FndError('exec-no-room', { detail })
  const tooMany = checkCommandCount(route, others)
  if (tooMany !== undefined) return tooMany
  const { memory } = exec.runner
  const spec = exec.specs.of(route)
  const reservation = memory.reserve(spec, 'exec')
  if (reservation !== undefined) return reservation
  const quotaMb = quotaMbOf(app)
  if ((memory.room().quotaMb[app.id] ?? quotaMb) < fn.memoryMb) {
    const isServing = spec.isService && exec.runner.pool.holdingOf(spec.key).ready > 0
    const beside = isServing ? ', beside the instance that serves' : ''
    return refuse(
      `it needs ${fn.memoryMb} MiB free within the app's memory quota of ${quotaMb} MiB${beside}`,
    )
  }
  const detail = `it needs ${memory.needMbOf(spec, 'exec')} MiB free`
  return new MemoryShortage('exec-no-room', { detail })
}
