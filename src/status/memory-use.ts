/** The memory that the instances and workers of some functions use now, on all nodes. */
import type { AllInstances } from '../cluster/instances.ts'
import type { NodeId } from '../raft/core/types.ts'
import type { WireMemoryUse } from '../wire/operations/status.ts'
import type { ClusterUsage } from './usage.ts'

export interface MemoryUseDeps {
  readonly usage: () => Promise<ClusterUsage>
  readonly allInstances: (fnId: string) => Promise<AllInstances>
  readonly hasWorkers: (fnId: string) => boolean
}

export interface MemoryUse {
  readonly items: readonly WireMemoryUse[]
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
}

/** Asks once for each function that runs, because older members answer that question too. */
export async function memoryUseOf(
  { usage, allInstances, hasWorkers }: MemoryUseDeps,
  fnIds: readonly string[],
): Promise<MemoryUse> {
  const { all, nodes, missing } = await usage()
  const warm = new Set(all.flatMap(node => node.warm.map(([fnId]) => fnId)))
  const running = fnIds.filter(fnId => warm.has(fnId) || hasWorkers(fnId))
  const silent = new Set(missing)
  const items = running.map(async fnId => {
    const { total, workerBytes, missing } = await allInstances(fnId)
    for (const node of missing) silent.add(node)
    const sizes = [...total.instances.flatMap(one => one.memory_bytes ?? []), ...workerBytes]
    return sizes.length === 0 ? [] : [{ fn_id: fnId, largest_bytes: Math.max(...sizes) }]
  })
  return {
    items: (await Promise.all(items)).flat(),
    nodes: nodes.filter(node => !silent.has(node)),
    missing: [...silent],
  }
}
