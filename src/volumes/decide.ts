/** What the home and the leader do next for a volume. Pure. */
import { isLostFor } from '../cluster/lost-nodes.ts'
import type { Volume } from '../model/volumes/volume.ts'

export const leaseMs = 10_000
/** Allows for clocks that run at different rates, and for the time that a kill takes. */
const fenceMs = leaseMs + 3000

/** A node's view of a home. `awaited` means that the home is silent, but not long enough to act. */
export const contacts = ['connected', 'awaited', 'lost'] as const
export type Contact = (typeof contacts)[number]

/** `ofVoters` has one entry for each voter, and undefined for one that does not respond. */
export function isLostToMajority(ofVoters: readonly (Contact | undefined)[]): boolean {
  return ofVoters.filter(contact => contact === 'lost').length > ofVoters.length / 2
}

/** `confirmedAgoMs` is the age of the home's last linearizable read. */
export function isFenced({ phase, lease }: Volume, confirmedAgoMs: number): boolean {
  return phase === 'fenced' || (lease !== 'off' && confirmedAgoMs >= leaseMs)
}

export function mayWrite(volume: Volume, confirmedAgoMs: number): boolean {
  const isServing = volume.phase === 'open' || volume.phase === 'copying'
  return isServing && !isFenced(volume, confirmedAgoMs)
}

/** The lease's next state, or undefined if the row already agrees with the failover setting. */
export function nextLease({ lease }: Volume, failsOver: boolean): Volume['lease'] | undefined {
  if (lease === (failsOver ? 'on' : 'off')) return undefined
  if (!failsOver) return 'off'
  return lease === 'off' ? 'promised' : 'on'
}

export interface LeaderFacts {
  readonly isHomeConnected: boolean
  readonly silentMs: number
  readonly isHomeActive: boolean
  readonly failsOver: boolean
  /** For how long this node has known the row's revision, or has known it to be open. */
  readonly unchangedMs: number
}

/** Whether the leader gives the volume another home when it has lost the present one. */
export function leavesLostHome({ phase, lease, last }: Volume, failsOver: boolean): boolean {
  return phase === 'arriving' || (failsOver && lease === 'on' && last !== undefined)
}

/** The pause before a move that failed is tried again. */
const retryMs = 5000

export function leaderStep(
  volume: Volume,
  facts: LeaderFacts,
): 'move' | 'fence' | 'take-over' | 'fail-over' | undefined {
  const { phase, failure } = volume
  const { isHomeConnected, silentMs, isHomeActive, failsOver, unchangedMs } = facts
  if (isHomeConnected) {
    const isDue = failure === undefined || unchangedMs >= retryMs
    return !isHomeActive && phase === 'open' && isDue ? 'move' : undefined
  }
  if (!isLostFor('volumes', silentMs)) return undefined
  if (phase === 'arriving') return 'take-over'
  if (!leavesLostHome(volume, failsOver)) return undefined
  if (phase !== 'fenced') return 'fence'
  return unchangedMs >= fenceMs ? 'fail-over' : undefined
}

/**
 * A write through a memory map updates a file's time only if the page is clean, and the kernel
 * writes dirty pages back within about 35 s.
 */
const writeBackMs = 50_000
/** An idle volume is still read this often: some file systems keep the time after such a write. */
const unreadMsMax = 600_000

/** Whether a periodic snapshot can be left out, although files may be open for writing. */
export function isIdle(changedAgoMs: number, readAgoMs: number): boolean {
  return changedAgoMs > readAgoMs + writeBackMs && readAgoMs < unreadMsMax
}
