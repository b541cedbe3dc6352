/**
 * Logs Raft's events for operators. Repeated events are logged at most every ten seconds, with a
 * count.
 */
import type { Clock } from '../clock.ts'
import type { Logger } from '../log.ts'
import type { DriverObserver, SnapshotEvent } from '../raft/observer.ts'
import type { NodeId, Role } from '../raft/types.ts'

export interface RaftLoggerOptions {
  readonly log: Logger
  readonly clock: Clock
  /** Longer gaps between heartbeats are logged; a third of the election timeout. */
  readonly heartbeatGapMs: number
}

const slowMs = 100
const repeatMs = 10_000

type Level = 'info' | 'warn' | 'error'

/** One kind of line that may repeat. */
class Repeating {
  readonly #options: RaftLoggerOptions
  readonly #level: Level
  readonly #text: string
  #toldMs = Number.NEGATIVE_INFINITY
  #untold = 0
  #worstMs = 0

  constructor(options: RaftLoggerOptions, level: Level, text: string) {
    this.#options = options
    this.#level = level
    this.#text = text
  }

  /** The line reports the largest `ms` since the previous line. */
  tell(about: Readonly<Record<string, unknown>>, ms = 0): void {
    const nowMs = this.#options.clock.monotonicMs()
    this.#worstMs = Math.max(this.#worstMs, ms)
    if (nowMs - this.#toldMs < repeatMs) {
      this.#untold += 1
      return
    }
    const worst = this.#worstMs === 0 ? {} : { ms: Math.round(this.#worstMs) }
    const before = this.#untold === 0 ? {} : { untold: this.#untold }
    this.#options.log[this.#level]({ ...about, ...worst, ...before }, this.#text)
    this.#toldMs = nowMs
    this.#untold = 0
    this.#worstMs = 0
  }
}

const noDetails = {}

export class RaftLogger implements DriverObserver {
  readonly #options: RaftLoggerOptions
  readonly #slowFsync: Repeating
  readonly #slowApply: Repeating
  readonly #lateLeader: Repeating
  readonly #quietLeader: Repeating
  readonly #stalls: Repeating
  readonly #elections: Repeating
  readonly #full: Repeating
  #role: Role = 'follower'
  #lead: NodeId = 0

  constructor(options: RaftLoggerOptions) {
    this.#options = options
    const of = (level: Level, text: string) => new Repeating(options, level, text)
    this.#slowFsync = of('warn', 'the disk is slow: a write of the log took long')
    this.#slowApply = of('warn', 'applying changes took long')
    this.#lateLeader = of('warn', 'heartbeats left late: this node or its disk is overloaded')
    this.#quietLeader = of('warn', 'the leader was silent for long')
    this.#stalls = of('warn', 'fnd stood still: the machine is overloaded')
    this.#elections = of('warn', 'there is no word from a leader: stands for election')
    this.#full = of('error', 'the data directory is out of space: changes are refused')
  }

  fsync(ms: number): void {
    if (ms > slowMs) this.#slowFsync.tell(noDetails, ms)
  }

  applied(count: number, ms: number): void {
    if (ms > slowMs) this.#slowApply.tell({ entries: count }, ms)
  }

  proposed(): void {
    // Not logged: the client gets the outcome.
  }

  proposal(): void {
    // As above.
  }

  heartbeatGap(ms: number): void {
    if (ms <= this.#options.heartbeatGapMs) return
    if (this.#role === 'leader') this.#lateLeader.tell(noDetails, ms)
    else this.#quietLeader.tell({ leader: this.#lead }, ms)
  }

  stall(ms: number): void {
    if (ms > this.#options.heartbeatGapMs) this.#stalls.tell(noDetails, ms)
  }

  snapshot(event: SnapshotEvent, peer: NodeId, bytes: number, ms: number): void {
    const { log } = this.#options
    const about = {
      ...(peer === 0 ? {} : { node: peer }),
      ...(bytes === 0 ? {} : { bytes }),
      ms: Math.round(ms),
    }
    if (event === 'built') log.info(about, 'built a snapshot')
    else if (event === 'sent') log.info(about, 'sent a snapshot')
    else if (event === 'installed') log.info(about, 'installed a snapshot')
    else if (event === 'send-failed') log.warn(about, 'a snapshot was not taken; it is sent again')
    else log.error(about, 'a snapshot could not be installed')
  }

  leaderChanged(role: Role, lead: NodeId, term: number): void {
    const { log } = this.#options
    const [wasLeader, before] = [this.#role === 'leader', this.#lead]
    this.#role = role
    this.#lead = lead
    if (role === 'leader') {
      if (!wasLeader) log.info({ term }, 'became leader')
    } else if (wasLeader) {
      log.warn(lead === 0 ? { term } : { term, leader: lead }, 'is not leader any more')
    } else if (lead === before) return
    else if (lead === 0) log.warn({ term, leader: before }, 'lost the leader')
    else log.info({ term, leader: lead }, 'follows a leader')
  }

  electionTimeout(term: number): void {
    this.#elections.tell({ term })
  }

  diskFull(): void {
    this.#full.tell(noDetails)
  }
}
