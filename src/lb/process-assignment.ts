/**
 * Decides which node runs each process of a Procfile. Pure. A process that runs is never moved, so
 * a node that returns or joins gets only the processes that start from then on.
 */

export interface ProcessId {
  readonly fnId: string
  /** The type and a number from 1: `worker.2`. */
  readonly name: string
}

export interface ProcessQuota {
  readonly appId: string
  readonly memoryMb: number
  /** The part that processes must leave on every node, for the instances that serve calls. */
  readonly callsMb: number
}

export interface WantedProcess extends ProcessId {
  readonly memoryMb: number
  /** Present if its app has a memory quota. */
  readonly quota?: ProcessQuota | undefined
  /** The nodes that lack its runtime. */
  readonly unfit: readonly number[]
}

export interface ProcessHost {
  readonly node: number
  /** Free, or held by idle instances; 0 on a node that drains. */
  readonly memoryMbAvailable: number
  /** What a process would count there, by `typeKeyOf`. Otherwise its limit counts. */
  readonly needsMb?: Readonly<Record<string, number>> | undefined
  /** What is available within the quota, by app. An absent app has all of its quota. */
  readonly quotaRoomMb?: Readonly<Record<string, number>> | undefined
  readonly processes: readonly (ProcessId & { readonly state: string })[]
}

export interface Change extends ProcessId {
  readonly do: 'start' | 'stop'
  readonly node: number
}

export interface Assignment<W> {
  readonly changes: readonly Change[]
  /** `needMb` is the least that a node would have to have available. */
  readonly unplaced: readonly (W & { readonly needMb: number })[]
}

export function keyOf({ fnId, name }: ProcessId): string {
  return `${fnId} ${name}`
}

export function typeKeyOf({ fnId, name }: ProcessId): string {
  return `${fnId} ${name.split('.')[0]}`
}

/** Nodes stop the processes that are no longer wanted by themselves, so only doubles stop here. */
export function assignProcesses<W extends WantedProcess>(
  wanted: readonly W[],
  hosts: readonly ProcessHost[],
): Assignment<W> {
  const wantedByKey = new Map(wanted.map(one => [keyOf(one), one]))
  const loads = hosts.map(({ node, memoryMbAvailable, needsMb, quotaRoomMb, processes }) => ({
    node,
    needsMb,
    quotaRoomMb: processRoomMb(quotaRoomMb, processes.map(keyOf), wantedByKey),
    memoryMb: memoryMbAvailable,
    counts: countByFn(processes),
  }))
  const all = hosts.flatMap(({ node, processes }) => processes.map(one => ({ ...one, node })))
  const copiesByKey = Map.groupBy(all, keyOf)
  const changes: Change[] = []
  const unplaced: (W & { needMb: number })[] = []
  for (const process of wanted) {
    const { fnId, name, memoryMb, quota, unfit } = process
    const copies = copiesByKey.get(keyOf(process))
    // One that is stopping still counts, so that its successor does not run beside it.
    if (copies !== undefined) {
      const [, ...doubles] = copies
        .filter(({ state }) => state !== 'stopping')
        .sort(
          (a, b) =>
            Number(b.state === 'running') - Number(a.state === 'running') || a.node - b.node,
        )
      for (const { node } of doubles) changes.push({ do: 'stop', node, fnId, name })
      continue
    }
    const countOn = ({ counts }: (typeof loads)[number]) => counts.get(fnId) ?? 0
    const roomOn = ({ quotaRoomMb }: (typeof loads)[number]) =>
      quota === undefined ? Infinity : (quotaRoomMb[quota.appId] ?? 0)
    const needOn = ({ needsMb }: (typeof loads)[number]) =>
      needsMb?.[typeKeyOf(process)] ?? memoryMb
    const fitting = loads.filter(({ node }) => !unfit.includes(node))
    const [best] = fitting
      .filter(load => load.memoryMb >= needOn(load) && roomOn(load) >= memoryMb)
      .sort((a, b) => countOn(a) - countOn(b) || b.memoryMb - a.memoryMb || a.node - b.node)
    if (best === undefined) {
      unplaced.push({ ...process, needMb: Math.min(memoryMb, ...fitting.map(needOn)) })
    } else {
      best.memoryMb -= needOn(best)
      if (quota !== undefined) best.quotaRoomMb[quota.appId] = roomOn(best) - memoryMb
      best.counts.set(fnId, countOn(best) + 1)
      changes.push({ do: 'start', node: best.node, fnId, name })
    }
  }
  return { changes, unplaced }
}

/** For each app with a quota, what further processes may take on a node that runs `keys`. */
function processRoomMb(
  reportedMb: ProcessHost['quotaRoomMb'],
  keys: readonly string[],
  wanted: ReadonlyMap<string, WantedProcess>,
): Record<string, number> {
  const roomMb: Record<string, number> = {}
  for (const { quota } of wanted.values()) {
    if (quota !== undefined) roomMb[quota.appId] = quota.memoryMb - quota.callsMb
  }
  for (const { quota, memoryMb } of keys.flatMap(key => wanted.get(key) ?? [])) {
    if (quota !== undefined) roomMb[quota.appId] = (roomMb[quota.appId] ?? 0) - memoryMb
  }
  for (const [appId, mb] of Object.entries(reportedMb ?? {})) {
    roomMb[appId] = Math.min(mb, roomMb[appId] ?? 0)
  }
  return roomMb
}

function countByFn(processes: readonly ProcessId[]): Map<string, number> {
  const groups = Map.groupBy(processes, ({ fnId }) => fnId)
  return new Map(Array.from(groups, ([fnId, { length }]) => [fnId, length]))
}
