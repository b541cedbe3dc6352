/**
 * Tracks the proposals submitted on this node. A proposal waits for a pass, is appended with an
 * index and term, and finishes when that index is applied, with its own entry or another leader's.
 */
import { assert, FndError } from '../base/errors.ts'
import type { RaftCore } from './core/core.ts'
import type { ConfChange } from './core/types.ts'
import type { MemberLimits } from './member-options.ts'
import type { DriverObserver, ProposalOutcome } from './observer.ts'
import type { LogStore } from './ports.ts'

/** `index` is the entry's log index, and `result` comes from the state machine. */
export type ProposalDone = (
  error: FndError | undefined,
  applied: { readonly index: number; readonly result: unknown } | undefined,
) => void

export interface WaitingProposal {
  readonly bytes: Uint8Array
  readonly change: ConfChange | undefined
  readonly done: ProposalDone
}

interface AppendedProposal {
  readonly index: number
  readonly term: number
  readonly done: ProposalDone
}

/** Error codes by outcome. */
const errorCodes = {
  'no-leader': 'no-leader',
  transferring: 'no-leader',
  'not-member': 'no-leader',
  'too-much-uncommitted': 'write-overload',
  'write-overload': 'write-overload',
  'disk-full': 'disk-full',
  'shutting-down': 'shutting-down',
  lost: 'no-leader',
  'outcome-unknown': 'outcome-unknown',
} as const

type PendingLimits = Pick<MemberLimits, 'pendingMax' | 'pendingBytesMax'>

export type Refusal = keyof typeof errorCodes

export class Proposals {
  readonly #observer: DriverObserver
  #waiting: WaitingProposal[] = []
  #waitingBytes = 0
  /** Indices ascending. */
  #appended: AppendedProposal[] = []
  #appendedHead = 0

  constructor(observer: DriverObserver) {
    this.#observer = observer
  }

  get waitingCount(): number {
    return this.#waiting.length
  }

  get appendedCount(): number {
    return this.#appended.length - this.#appendedHead
  }

  /** Whether another proposal of this size fits within the limits. */
  hasCapacity(bytes: number, { pendingMax, pendingBytesMax }: PendingLimits): boolean {
    const count = this.waitingCount + this.appendedCount
    return count < pendingMax && this.#waitingBytes + bytes <= pendingBytesMax
  }

  add(waiting: WaitingProposal): void {
    this.#observer.proposed(1)
    this.#waiting.push(waiting)
    this.#waitingBytes += waiting.bytes.length
  }

  /** Refuses a proposal that was never queued. */
  refuse(done: ProposalDone, reason: Refusal): void {
    this.#observer.proposed(1)
    this.#reject(done, reason)
  }

  /** Hands the next batch to the core, or refuses it. */
  appendNext(core: RaftCore, log: Pick<LogStore, 'hasRoom'>, limits: MemberLimits): void {
    if (this.waitingCount === 0) return
    if (core.role !== 'leader') return this.refuseWaiting('no-leader')
    // Checked before appending, since an appended proposal cannot be withdrawn.
    if (!log.hasRoom()) {
      this.refuseWaiting('disk-full', ({ change, bytes }) => !change && log.hasRoom(bytes))
      if (this.waitingCount === 0) return
    }
    const taken = this.#take(limits.batchMax, limits.batchBytesMax)
    const change = taken[0]?.change
    const proposed =
      change === undefined
        ? core.propose(taken.map(({ bytes }) => bytes))
        : core.proposeConf('conf-v2', change)
    if (!proposed.ok) return this.#refuseTaken(taken, proposed.reason)
    assert(proposed.index > 0, 'a leader appends proposals and does not forward them')
    this.#markAppended(taken, proposed.index, proposed.term)
  }

  /** Takes the next batch: one configuration change, or as many entries as fit, at least one. */
  #take(countMax: number, bytesMax: number): WaitingProposal[] {
    let count = 0
    let bytes = 0
    for (const proposal of this.#waiting) {
      const isFull = count >= countMax || bytes + proposal.bytes.length > bytesMax
      if (count > 0 && (isFull || proposal.change !== undefined)) break
      bytes += proposal.bytes.length
      count += 1
      if (proposal.change !== undefined) break
    }
    this.#waitingBytes -= bytes
    if (count < this.#waiting.length) return this.#waiting.splice(0, count)
    const all = this.#waiting
    this.#waiting = []
    return all
  }

  /** Records that `taken` were appended at the indexes from `index` on. */
  #markAppended(taken: readonly WaitingProposal[], index: number, term: number): void {
    // Proposals at these indexes from an earlier term were overwritten locally. Another member may
    // still hold them, and can be elected until an entry of this term is committed.
    this.#rejectFrom(index, 'outcome-unknown')
    let next = index
    for (const { done } of taken) this.#appended.push({ index: next++, term, done })
  }

  #refuseTaken(taken: readonly WaitingProposal[], reason: Refusal): void {
    for (const { done } of taken) this.#reject(done, reason)
  }

  refuseWaiting(
    reason: Refusal,
    isExempt: (proposal: WaitingProposal) => boolean = () => false,
  ): void {
    const { kept = [], refused = [] } = Object.groupBy(this.#waiting, proposal =>
      isExempt(proposal) ? 'kept' : 'refused',
    )
    this.#waiting = kept
    this.#waitingBytes = kept.reduce((sum, { bytes }) => sum + bytes.length, 0)
    this.#refuseTaken(refused, reason)
  }

  /** Completes the proposals up to `index`, whose entry was applied with `result`. */
  resolveApplied(index: number, term: number, result: unknown): void {
    for (;;) {
      const first = this.#appended[this.#appendedHead]
      if (first === undefined || first.index > index) return
      this.#appendedHead += 1
      if (this.#appendedHead === this.#appended.length) {
        this.#appended.length = 0
        this.#appendedHead = 0
      }
      if (first.index < index) this.#reject(first.done, 'outcome-unknown')
      else if (first.term !== term) this.#reject(first.done, 'lost')
      else {
        this.#observer.proposal('committed', 1)
        first.done(undefined, { index, result })
      }
    }
  }

  rejectAppended(reason: Refusal): void {
    this.#rejectFrom(0, reason)
  }

  /** Fails all proposals, because the member is stopping on a fatal error. */
  fail(error: FndError): void {
    const all = [...this.#waiting, ...this.#appended.slice(this.#appendedHead)]
    this.#waiting = []
    this.#waitingBytes = 0
    this.#appended = []
    this.#appendedHead = 0
    this.#observer.proposal('outcome-unknown', all.length)
    for (const { done } of all) done(error, undefined)
  }

  #rejectFrom(index: number, reason: Refusal): void {
    let keep = this.#appended.length
    while (keep > this.#appendedHead && (this.#appended[keep - 1]?.index ?? 0) >= index) keep -= 1
    if (keep === this.#appended.length) return
    for (const { done } of this.#appended.splice(keep)) this.#reject(done, reason)
  }

  #reject(done: ProposalDone, reason: Refusal): void {
    this.#observer.proposal(reason satisfies ProposalOutcome, 1)
    done(new FndError(errorCodes[reason]), undefined)
  }
}
