/**
 * The budget for all buffers whose size a client decides. Each app has a share of it. As a share
 * fills, its connections read more slowly, then its new uploads are refused, and at last its
 * largest holders are closed. docs/topics/resources.md describes this for users.
 */
import { contain } from './faults.ts'
import { mebibyte } from './parse/size.ts'

export interface Holder {
  /** Releases its buffers, usually by closing. A holder of many may stop after `bytes`. */
  shed(bytes: number): void
}

/** Less than this belongs to the fixed cost of a connection, whose number is limited. */
export const unchargedBytes = 4096

/** The part of the budget that one app may hold. */
const appPart = 3 / 4
/** The parts of a share at which reading slows down, and at which new uploads are refused. */
const [tightPart, spentPart] = [0.5, 0.8]
/** Closing holders makes some room, so that the next byte does not close another. */
const keptPart = 0.9
/** An app that holds less than this part of the budget is not slowed down for the others. */
const smallPart = 1 / 8
/** Buffers that only make a transfer faster are granted up to this size of a share. */
const optionalBytesMax = 64 * mebibyte
/** While shares are tight, each goes on with this many reads in each interval. */
const [readsPerTurn, turnMs] = [4, 10]
/** A collection holds the event loop, so the holders that are closed within this time share one. */
const collectionDelayMs = 500

export function budgetBytesFor(memoryBytes: number): number {
  return Math.floor(Math.min(1024 * mebibyte, Math.max(64 * mebibyte, memoryBytes / 10)))
}

/** What waits for its turn to read. */
export interface Reader {
  readonly appId: string
  readonly bytes: number
}

interface Share {
  bytes: number
  readonly claims: Set<Claim>
}

export class BufferBudget {
  /** What all claims hold. */
  bytes = 0
  /** Called after holders of an app were closed. */
  onShed: ((appId: string, holders: number) => void) | undefined
  #limitBytes = 256 * mebibyte
  /** What the host can spare for buffers, including those that exist. */
  #hostBytes = Number.POSITIVE_INFINITY
  readonly #shares = new Map<string, Share>()
  readonly #waiting = new Map<Reader, () => void>()
  #turn: Timer | undefined
  #collection: Timer | undefined
  #isSettling = false

  get bytesMax(): number {
    return Math.min(this.#limitBytes, Math.max(this.#limitBytes / 4, this.#hostBytes))
  }

  get appBytesMax(): number {
    return Math.floor(this.bytesMax * appPart)
  }

  setLimit(bytes: number): void {
    this.#limitBytes = bytes
  }

  /** Shrinks the budget while the host is short of memory. Returns whether that closed holders. */
  fitInto(hostFreeBytes: number): boolean {
    const before = this.bytes
    this.#hostBytes = before + hostFreeBytes
    this.settle()
    return this.bytes < before
  }

  bytesOf(appId: string): number {
    return this.#shares.get(appId)?.bytes ?? 0
  }

  /** Whether the app's connections should not read ahead. */
  isTight(appId: string): boolean {
    return this.#fillOf(appId) > tightPart
  }

  /** Whether the app's new uploads should be refused. */
  isSpent(appId: string): boolean {
    return this.#fillOf(appId) > spentPart
  }

  /** Closes the largest holders of the apps that hold too much. */
  readonly settle = (): void => {
    this.#isSettling = true
    const { bytesMax, appBytesMax } = this
    const largestFirst = [...this.#shares].sort(([, a], [, b]) => b.bytes - a.bytes)
    for (const [appId, share] of largestFirst) {
      const ownExcess = share.bytes > appBytesMax ? share.bytes - appBytesMax * keptPart : 0
      const excess = this.bytes > bytesMax ? this.bytes - bytesMax * keptPart : 0
      this.#shed(appId, share, share.bytes - Math.max(ownExcess, excess))
    }
    this.#isSettling = false
  }

  /** For `Claim`. Holders are closed only after the present step, which may be one of theirs. */
  charge(claim: Claim, change: number): void {
    const share = this.#shares.getOrInsertComputed(claim.appId, newShare)
    share.bytes += change
    this.bytes += change
    if (claim.bytes > 0) share.claims.add(claim)
    else share.claims.delete(claim)
    if (share.claims.size === 0) this.#shares.delete(claim.appId)
    if (change <= 0 || this.#isSettling) return
    this.#isSettling = share.bytes > this.appBytesMax || this.bytes > this.bytesMax
    if (this.#isSettling) queueMicrotask(this.settle)
  }

  /** Replaces a call for which the reader is still waiting. */
  awaitTurn(reader: Reader, read: () => void): void {
    this.#waiting.set(reader, read)
    this.#turn ??= setTimeout(this.#giveTurns, turnMs)
  }

  /**
   * Call it after closing holders. The garbage collector lets the heap grow to a multiple of what
   * is in use, so their buffers would stay while those of the next holders fill the budget again.
   */
  collectSoon(): void {
    this.#collection ??= setTimeout(() => {
      this.#collection = undefined
      Bun.gc(true)
    }, collectionDelayMs).unref()
  }

  /** The app's bytes as a part of what it could hold beside the others. */
  #fillOf(appId: string): number {
    const own = this.bytesOf(appId)
    const { bytesMax } = this
    const left = Math.max(bytesMax * smallPart, bytesMax - (this.bytes - own))
    return own / Math.min(this.appBytesMax, left)
  }

  #shed(appId: string, share: Share, keptBytes: number): void {
    if (share.bytes <= keptBytes) return
    let count = 0
    for (const { holder } of [...share.claims].sort((a, b) => b.bytes - a.bytes)) {
      if (share.bytes <= keptBytes) break
      if (holder === undefined) continue
      contain({ operation: 'freeing buffers' }, () => holder.shed(share.bytes - keptBytes))
      count += 1
    }
    if (count === 0) return
    this.onShed?.(appId, count)
    this.collectSoon()
  }

  /** Those that hold the most read first, because they are the nearest to releasing it. */
  readonly #giveTurns = (): void => {
    const reads = new Map<string, number>()
    for (const [reader, read] of [...this.#waiting].sort(([a], [b]) => b.bytes - a.bytes)) {
      const count = reads.get(reader.appId) ?? 0
      if (count >= readsPerTurn * (this.isTight(reader.appId) ? 1 : 8)) continue
      reads.set(reader.appId, count + 1)
      this.#waiting.delete(reader)
      contain({ operation: 'resuming a connection' }, read)
    }
    this.#turn = this.#waiting.size > 0 ? setTimeout(this.#giveTurns, turnMs) : undefined
  }
}

function newShare(): Share {
  return { bytes: 0, claims: new Set() }
}

/** Memory belongs to the process, so all servers in it share one budget. */
export const buffers = new BufferBudget()

/** What one connection or stream holds. Traffic that is for no app counts as the app `''`. */
export class Claim {
  /** Undefined while closing would free nothing. */
  holder: Holder | undefined
  readonly #budget: BufferBudget
  #appId: string
  #bytes = 0

  constructor(holder: Holder | undefined, appId = '', budget: BufferBudget = buffers) {
    this.holder = holder
    this.#appId = appId
    this.#budget = budget
  }

  get appId(): string {
    return this.#appId
  }

  get bytes(): number {
    return this.#bytes
  }

  get isTight(): boolean {
    return this.#budget.isTight(this.#appId)
  }

  /**
   * How much it may hold for speed alone: a quarter of what the others leave, so that claims even
   * out and a newcomer finds room.
   */
  get optionalBytes(): number {
    const budget = this.#budget
    const others = budget.bytesOf(this.#appId) - this.#bytes
    const left = Math.min(optionalBytesMax, budget.appBytesMax * tightPart) - others
    return this.isTight ? 0 : Math.max(0, Math.floor(left / 4))
  }

  resize(bytes: number): void {
    const change = bytes - this.#bytes
    this.#bytes = bytes
    if (change !== 0) this.#budget.charge(this, change)
  }

  moveTo(appId: string): void {
    if (appId === this.#appId) return
    const bytes = this.#bytes
    this.resize(0)
    this.#appId = appId
    this.resize(bytes)
  }

  /** Calls `read` at once, or in its turn while the share is tight. */
  whenReadable(read: () => void): void {
    if (this.isTight) this.#budget.awaitTurn(this, read)
    else read()
  }
}
