/**
 * Schedules this node's scrubs. In a cluster the leader's log entry starts one on every member at
 * the same index, and each member then compares its hash with those of the others.
 */
import { FndError } from '../../base/errors.ts'
import { contain } from '../../base/faults.ts'
import * as is from '../../base/shape.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { Scrubber, ScrubResult } from '../../store/damage/scrub.ts'
import { inHead } from '../link/formats.ts'
import { PeerMethod } from '../link/peer-method.ts'
import type { PeerHandlers, Peers } from '../link/types.ts'
import { type Verdict, verdictOf } from './verdict.ts'

export interface ComparisonDeps {
  readonly scrubber: Pick<Scrubber, 'run' | 'runningCount' | 'hasNewDamage'>
  readonly peers: Pick<Peers, 'call' | 'states'>
  /** 1 while some member is too old to compare. */
  readonly memberCount: () => number
  readonly isLeader: () => boolean
  readonly proposeCheck: () => Promise<unknown>
  /** A scrub has ended, or a verdict was reached. */
  readonly onChange: () => void
  /** A node that has just been founded has nothing to scrub. */
  readonly isNew: boolean
}

const hashMethod = new PeerMethod('state.hash', {
  request: inHead(is.object({ index: is.count })),
  response: inHead(is.nullable(is.text)),
  timeoutMs: 120_000,
})
const intervalMsMin = 60_000
/** A scrub is followed by a pause of this many times the usual duration. */
const pauseFactor = 100
/** Scrubs that are asked for are followed by a pause of this long, or of their duration. */
const soonMsMin = 1000

export class Comparison {
  /** The last verdict that was not open. */
  verdict: Verdict & { readonly index: number } = { kind: 'open', index: 0 }
  /** The index of the last check at which a majority had this node's hash. */
  agreedIndex = 0
  /** Why the last scrub failed. */
  failure: string | undefined
  readonly #deps: ComparisonDeps
  /** The newest checks by index; undefined for one that gave no hash of intact rows. */
  readonly #hashes = new Map<number, Promise<string | undefined>>()
  #endedMs = performance.now()
  #durationMs = 0
  #previousDurationMs = 0
  #isScrubWanted: boolean
  #isCheckWanted = false
  #isProposing = false
  #staleIndex = 0

  constructor(deps: ComparisonDeps) {
    this.#deps = deps
    this.#isScrubWanted = !deps.isNew
  }

  /** Handlers for the peer port. `whenApplied` rejects with `FndError` after a timeout. */
  calls(whenApplied: (index: number) => Promise<void>): PeerHandlers['calls'] {
    return hashMethod.serve(async ({ index }) => {
      await whenApplied(index)
      return (await this.#hashes.get(index)) ?? null
    })
  }

  /** Has the members compare their rows within seconds. */
  checkSoon(): void {
    this.#isCheckWanted = true
  }

  /** Forgets what was known about rows that have been replaced. */
  reset(appliedIndex: number): void {
    this.#staleIndex = appliedIndex
    this.#hashes.clear()
    this.verdict = { kind: 'open', index: 0 }
    this.checkSoon()
  }

  /** Call it every second. */
  async tick(): Promise<void> {
    const { scrubber, memberCount, isLeader } = this.#deps
    if (scrubber.runningCount > 0) return
    const idleMs = performance.now() - this.#endedMs
    // One scrub may be slow only because the machine was busy or paused, as is common at a start.
    const usualMs = Math.min(this.#durationMs, this.#previousDurationMs)
    const intervalMs = Math.max(intervalMsMin, pauseFactor * usualMs)
    const isShared = memberCount() > 1
    // A follower waits longer, for the leader's entry.
    const isDue = idleMs > (isShared ? 2 : 1) * intervalMs
    const isRested = idleMs > Math.max(soonMsMin, this.#durationMs)
    if (this.#isScrubWanted || isDue || (isRested && scrubber.hasNewDamage))
      await this.#scrub('routine')
    else if (!isShared) this.#isCheckWanted = false
    else if ((this.#isCheckWanted && isRested) || (isLeader() && idleMs > intervalMs)) {
      await this.#propose()
    }
  }

  /** Call it when the entry of a check is the last applied one. */
  onCheck(index: number): void {
    // A member that catches up meets many old checks.
    if (this.#deps.scrubber.runningCount > 1) return
    const hash = this.#scrub('comparison').then(result => result?.hash)
    this.#hashes.set(index, hash)
    for (const old of [...this.#hashes.keys()].slice(0, -4)) this.#hashes.delete(old)
    contain({ operation: 'comparison of rows' }, async () => this.#compare(index, await hash))
  }

  async #propose(): Promise<void> {
    if (this.#isProposing) return
    this.#isProposing = true
    this.#isCheckWanted = false
    try {
      await this.#deps.proposeCheck()
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      this.#isCheckWanted = true
    } finally {
      this.#isProposing = false
    }
  }

  async #scrub(purpose: 'routine' | 'comparison'): Promise<ScrubResult | undefined> {
    const startedMs = performance.now()
    this.#isScrubWanted = false
    try {
      const result = await this.#deps.scrubber.run(purpose)
      this.failure = undefined
      return result
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      this.failure = cause.message
      return undefined
    } finally {
      this.#endedMs = performance.now()
      this.#previousDurationMs = this.#durationMs
      this.#durationMs = this.#endedMs - startedMs
      this.#deps.onChange()
    }
  }

  async #compare(index: number, own: string | undefined): Promise<void> {
    const { peers, memberCount, onChange } = this.#deps
    if (own === undefined) return
    const count = memberCount()
    const { responses } = await hashMethod.gather(peers, { index })
    const others = new Map<NodeId, string>()
    for (const { node, value } of responses) if (value !== null) others.set(node, value)
    const verdict = verdictOf(own, others, Math.max(count, others.size + 1))
    const isOutdated = index <= this.#staleIndex || index < this.verdict.index
    if (verdict.kind === 'open' || isOutdated) return
    this.verdict = { ...verdict, index }
    if (verdict.kind === 'agrees') this.agreedIndex = index
    onChange()
  }
}
