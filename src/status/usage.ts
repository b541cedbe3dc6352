import * as is from '../base/shape.ts'
import { inBody, nothing } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { ManagedPool } from '../exec/managed-pool.ts'
import type { DiskSpace } from '../health/disk.ts'
import type { NodeId } from '../raft/core/types.ts'
import type { NodeLoad } from '../wire/operations/status.ts'
import type { Scale } from './scale.ts'

/** One node's share. Peers send it as JSON. */
export interface NodeUsage {
  readonly load: NodeLoad
  readonly warm: readonly (readonly [fnId: string, instances: number, busy: number])[]
}

export interface ClusterUsage {
  readonly all: readonly NodeUsage[]
  /** The nodes that responded, and those that did not. */
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
}

export interface UsageDeps {
  readonly cluster: ClusterParts
  readonly pool: Pick<ManagedPool, 'stats' | 'knownSpecs'>
  readonly disk: DiskSpace
  readonly scale: Pick<Scale, 'cpu'>
}

const isLoad = is.objectOf<NodeUsage['load']>({
  id: is.count,
  cores: is.number,
  cores_busy: is.nullable(is.number),
  memory_mb: is.number,
  memory_mb_used: is.number,
  disk_bytes: is.number,
  disk_bytes_free: is.number,
  calls_running: is.number,
  calls_waiting: is.number,
})

const activityMethod = new PeerMethod('node.activity', {
  request: nothing({}),
  response: inBody(
    is.object({ load: isLoad, warm: is.array(is.tuple(is.text, is.number, is.number)) }),
  ),
})

export function openUsage(deps: UsageDeps): () => Promise<ClusterUsage> {
  const gather = activityMethod.share(deps.cluster, () => localUsage(deps))
  return async () => {
    const { responses, missing } = await gather()
    const all = responses.map(({ value }) => value).sort((a, b) => a.load.id - b.load.id)
    return { all, nodes: all.map(({ load }) => load.id), missing }
  }
}

function localUsage({ cluster, pool, disk, scale }: UsageDeps): NodeUsage {
  const { memoryMbUsed, memoryMbAvailable, waiting, fns } = pool.stats()
  const used = new Map(fns.filter(fn => fn.idle + fn.paused + fn.busy > 0).map(fn => [fn.key, fn]))
  const specs = pool.knownSpecs().filter(spec => used.has(spec.key))
  const warm = Array.from(
    Map.groupBy(specs, spec => spec.fnId),
    ([fnId, versions]) => {
      const sum = (state: 'idle' | 'paused' | 'busy') =>
        versions.reduce((total, { key }) => total + (used.get(key)?.[state] ?? 0), 0)
      return [fnId, sum('idle') + sum('paused') + sum('busy'), sum('busy')] as const
    },
  )
  const { cores, busy } = scale.cpu()
  const { totalBytes, freeBytes } = disk.usage()
  const load = {
    id: cluster.store.identity.nodeId,
    cores,
    cores_busy: busy ?? null,
    memory_mb: memoryMbUsed + memoryMbAvailable,
    memory_mb_used: memoryMbUsed,
    disk_bytes: totalBytes,
    disk_bytes_free: freeBytes,
    calls_running: fns.reduce((total, fn) => total + fn.running, 0),
    calls_waiting: waiting,
  }
  return { load, warm }
}
