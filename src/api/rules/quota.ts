/** Checks changes against the memory quotas of apps. */
import { FndError } from '../../base/errors.ts'
import {
  type Footprint,
  type MemoryNeed,
  memoryNeedOf,
  quotaMbOf,
} from '../../model/memory-quota.ts'
import type { App, Fn } from '../../model/objects.ts'
import { spreadCountOf } from '../../model/services/instance-count.ts'
import { processCountsOf } from '../../model/services/process-types.ts'
import { fnSettings } from '../../model/settings/settings.ts'
import type { AppState } from '../../store/state/transition.ts'
import { manifestOf } from '../objects/deployed-hosts.ts'
import type { Facts, Rule } from './rule.ts'

/** An app that is short already, as after a node's loss, may make changes that are no worse. */
export const fitsQuota: Rule = ({ before, after }, facts) => {
  const quotaMb = quotaMbOf(after?.app)
  if (after === undefined || !Number.isFinite(quotaMb)) return []
  const isLowered = quotaMb < quotaMbOf(before?.app)
  if (!isLowered && after.fns === before?.fns) return []
  const need = needOf(facts, after)
  const isWorse = isLowered || !before || need.memoryMb > needOf(facts, before).memoryMb
  if (need.memoryMb > quotaMb && isWorse) throw tooSmall(after.app, need)
  return []
}

/** A trial start runs outside the pool, so it must not be larger than any instance could be. */
export function checkInstanceFits(app: App, { name, memoryMb }: Fn): void {
  if (memoryMb <= quotaMbOf(app)) return
  throw tooSmall(app, { memoryMb, parts: [`${memoryMb} MiB for an instance of ${name}`] })
}

function tooSmall(app: App, { memoryMb, parts }: MemoryNeed): FndError {
  const message =
    `The app ${app.name} needs ${memoryMb} MiB on a node (${parts.join(', ')}), which a memory ` +
    `quota of ${quotaMbOf(app)} MiB does not allow. Lower --memory, --min-instances or ` +
    `--processes, or have an admin run: fnd apps update ${app.name} --memory-quota ${memoryMb}MiB`
  return new FndError('quota-too-small', { message })
}

function needOf(facts: Facts, { fns }: AppState): MemoryNeed {
  const nodeCount = facts.state.nodes().filter(one => one.state === 'active').length
  const footprints = [...fns.values()].flatMap(({ fn, canaries }): Footprint[] => {
    const manifest = manifestOf(facts, fn)
    if (manifest?.kind === 'static' && canaries().length === 0) return []
    const service = manifest?.kind === 'service' ? manifest : undefined
    const counts = service === undefined ? [] : processCountsOf(service, fn.annotations).values()
    const own = {
      name: fn.name,
      memoryMb: fn.memoryMb,
      instancesMin:
        Math.ceil((spreadCountOf(fn) ?? 0) / Math.max(1, nodeCount)) ||
        (fnSettings(fn.annotations).instancesMin ?? 0),
      takesCalls: service === undefined || service.processes.web !== undefined,
      processes: [...counts].reduce((sum, count) => sum + count, 0),
    }
    const others = { ...own, name: `another version of ${fn.name}`, instancesMin: 0, processes: 0 }
    return [own, ...canaries().map(({ memoryMb }) => ({ ...others, memoryMb }))]
  })
  return memoryNeedOf(footprints, nodeCount)
}
