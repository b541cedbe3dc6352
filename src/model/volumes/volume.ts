/** The replicated record of a function's volume, and its state machine. Pure. */

import * as is from '../../base/shape.ts'
import type { DirsByName } from '../named-volumes/layout.ts'

export const volumesSince = 7
export const snapshotDeletionSince = 8
export const namedVolumesSince = 10
export const frequentSnapshotsSince = 13

export const snapshotReasons = [
  'periodic',
  'manual',
  'rollout',
  'move',
  'restore',
  'copy',
  'deploy',
] as const
export type SnapshotReason = (typeof snapshotReasons)[number]

/**
 * The reason of a snapshot that marks no event, whether a timer, a backup or a step of a move takes
 * it. It is skipped if nothing has changed, and is the first to be thinned.
 */
export const routine = 'periodic' satisfies SnapshotReason

/**
 * - `arriving`: the home builds a new directory from the last snapshot. Nothing runs.
 * - `open`: the app runs on the home.
 * - `copying`: it still runs, while the target of a move or a restore builds the next directory.
 * - `closing`: it stops, and a last snapshot brings the target up to date. `arriving` follows.
 * - `fenced`: the home must not write, because another node may take over.
 */
export type VolumePhase = 'arriving' | 'open' | 'copying' | 'closing' | 'fenced'

export type VolumeSnapshot = is.Infer<typeof isSnapshot>
export const isSnapshot = is.object({
  number: is.positive,
  atMs: is.count,
  reason: is.literal(...snapshotReasons),
  /** The hash of the pack that lists the snapshot's other packs. */
  root: is.text,
  /** Bytes by path. */
  sizes: is.record(is.count),
  copiedBytes: is.count,
  pauseMs: is.count,
  /** Set if it was taken because snapshots follow the volume's writes. */
  isFrequent: is.optional(is.boolean),
})

/** Bytes by hash. */
export type PackSizes = Readonly<Record<string, number>>

export interface StoredSnapshot extends VolumeSnapshot {
  readonly packs: PackSizes
}

export interface Volume {
  readonly id: string
  /** `app/function`. Other functions of the app mount it too if they use one of its `names`. */
  readonly name: string
  /** The named volumes in this row, mounted or not. No other row of the app has these names. */
  readonly names?: DirsByName | undefined
  /** A change names the revision that it was decided on, and is void after any other change. */
  readonly revision: number
  readonly home: number
  /** Counts the directories that the volume has had. */
  readonly epoch: number
  /** The latest epochs that ended with a snapshot of everything. */
  readonly savedEpochs: readonly number[]
  readonly phase: VolumePhase
  /**
   * The home obeys the lease from the state `promised` on, and sets `on` once it has seen that
   * state.
   */
  readonly lease: 'off' | 'promised' | 'on'
  readonly move?: { readonly to: number; readonly restores?: number | undefined } | undefined
  /** Why the last move was given up. */
  readonly failure?: string | undefined
  readonly last?: VolumeSnapshot | undefined
  /** Set when the last snapshot is deleted or given up, so that its number is not reused. */
  readonly highestNumber?: number | undefined
  /** The home has stopped cleanly, and `last` has all its writes. */
  readonly isSaved?: true | undefined
  /** A drain has stopped this member of a replica group, which stays on its node. */
  readonly isParked?: true | undefined
  /** This member was replaced and has not been up since, so it is no copy of its group's data. */
  readonly isEmptied?: true | undefined
  /** Failovers that may have left writes behind, until an operator acknowledges them. */
  readonly losses?: readonly VolumeLoss[] | undefined
}

export interface VolumeLoss {
  /** The former home. */
  readonly node: number
  /** The time of the snapshot from which the volume went on. */
  readonly sinceMs: number
}

export type VolumeChange = is.Infer<typeof isVolumeChange>
export const isVolumeChange = is.union(
  is.object({ do: is.literal('open'), failure: is.optional(is.text) }),
  is.object({ do: is.literal('move'), to: is.positive, restores: is.optional(is.positive) }),
  is.object({ do: is.literal('close') }),
  is.object({ do: is.literal('hand-over') }),
  is.object({ do: is.literal('fence') }),
  is.object({ do: is.literal('take-over'), to: is.positive, restores: is.optional(is.positive) }),
  is.object({ do: is.literal('shut-down') }),
  is.object({ do: is.literal('fail-over'), to: is.positive }),
  is.object({ do: is.literal('acknowledge') }),
  is.object({ do: is.literal('park') }),
  is.object({ do: is.literal('unpark') }),
  is.object({ do: is.literal('replace'), to: is.positive }),
  is.object({ do: is.literal('refilled') }),
  is.object({ do: is.literal('lease'), lease: is.literal('off', 'promised', 'on') }),
  is.object({
    do: is.literal('snapshot'),
    snapshot: isSnapshot,
    packs: is.record(is.count),
    drops: is.array(is.positive),
  }),
)

const savedEpochsMax = 20
const lossesMax = 10

export function appOfVolume(name: string): string {
  return name.split('/')[0] ?? ''
}

export function nextSnapshotNumber({ last, highestNumber = 0 }: Volume): number {
  return Math.max(last?.number ?? 0, highestNumber) + 1
}

/** Undefined if the volume's phase does not allow the change. */
export function changedVolume(old: Volume, change: VolumeChange): Volume | undefined {
  const { phase, move, epoch } = old
  const next = (fields: Partial<Volume>) => ({
    ...old,
    isSaved: undefined,
    ...fields,
    revision: old.revision + 1,
  })
  const arriveAt = (home: number, savedEpochs = old.savedEpochs, restores?: number) =>
    next({
      home,
      savedEpochs,
      epoch: epoch + 1,
      phase: 'arriving',
      move: undefined,
      isParked: home === old.home ? old.isParked : undefined,
      isEmptied: restores === undefined ? old.isEmptied : undefined,
    })
  const withThisEpoch = [...old.savedEpochs, epoch].slice(-savedEpochsMax)
  switch (change.do) {
    case 'open':
      return next({ phase: 'open', move: undefined, failure: change.failure })
    case 'move':
      if (phase !== 'open') return undefined
      return next({ phase: 'copying', move: { to: change.to, restores: change.restores } })
    case 'close':
      return phase === 'copying' ? next({ phase: 'closing' }) : undefined
    case 'hand-over':
      return phase === 'closing' && move
        ? arriveAt(move.to, withThisEpoch, move.restores)
        : undefined
    case 'fence':
      if (old.lease !== 'on' || phase === 'arriving') return undefined
      return next({ phase: 'fenced', move: undefined })
    case 'take-over':
      // The last snapshot is given up, so a former home may have the only copy of its files.
      if (change.restores !== undefined)
        return phase === 'arriving' ? arriveAt(change.to, [epoch], change.restores) : undefined
      return arriveAt(change.to, phase === 'arriving' ? withThisEpoch : undefined)
    case 'shut-down':
    case 'fail-over':
    case 'acknowledge':
      return changedByFailover(old, change)
    case 'park':
      return next({ isParked: true })
    case 'unpark':
      return next({ isParked: undefined })
    case 'replace':
      // Without a last snapshot, the home builds an empty directory.
      return {
        ...arriveAt(change.to),
        last: undefined,
        highestNumber: nextSnapshotNumber(old) - 1,
        isEmptied: true,
      }
    case 'refilled':
      return next({ isEmptied: undefined })
    case 'lease':
      return next({ lease: change.lease })
    case 'snapshot':
      if (phase === 'arriving' || change.snapshot.number < nextSnapshotNumber(old)) return undefined
      return next({ last: change.snapshot })
  }
}

/**
 * `shut-down` is a `fence` and `fail-over` a `take-over` that also record whether writes are left
 * behind. `acknowledge` clears the recorded losses.
 */
function changedByFailover(
  old: Volume,
  change: Extract<VolumeChange, { do: 'shut-down' | 'fail-over' | 'acknowledge' }>,
): Volume | undefined {
  if (change.do === 'acknowledge') return { ...old, losses: undefined, revision: old.revision + 1 }
  if (change.do === 'shut-down') {
    const fenced = changedVolume(old, { do: 'fence' })
    return fenced && { ...fenced, isSaved: true }
  }
  if (old.phase !== 'fenced') return undefined
  const moved = changedVolume(old, { do: 'take-over', to: change.to })
  if (moved === undefined || old.isSaved) return moved
  const loss = { node: old.home, sinceMs: old.last?.atMs ?? 0 }
  return { ...moved, losses: [...(old.losses ?? []), loss].slice(-lossesMax) }
}
