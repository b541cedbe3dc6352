/**
 * Logs Raft's events for operators. Repeated events are logged at most every ten seconds, with a
 * count.
 */

import type { Logger } from '../base/log.ts'
import type { Clock } from '../base/time/clock.ts'
import type { NodeId, Role } from '../raft/core/types.ts'
import type { DriverObserver, SnapshotEvent } from '../raft/observer.ts'

export interface RaftLoggerOptions {
  readonly log: Logger
  readonly clock: Clock
  /** Longer gaps between heartbeats are logged; a third of the election timeout. */
  readonly heartbeatGapMs: number
}

const slowMs = 100
const repeatMs = 10_000

type Level = 'info' | 'warn' | 'error'

/** A log message that is written at most once in `repeatMs`. */
class RateLimitedMessage {
  readonly #options: RaftLoggerOptions
  readonly #level: Level
  readonly #text: string
  #loggedMs = Number.NEGATIVE_INFINITY
  #suppressed = 0
  #worstMs = 0

  constructor(options: RaftLoggerOptions, level: Level, text: string) {
    this.#options = options
    this.#level = level
    this.#text = text
  }

  /** The line reports the largest `ms` since the previous line. */
  log(fields: Readonly<Record<string, unknown>>, ms = 0): void {
    const nowMs = this.#options.clock.monotonicMs()
    this.#worstMs = Math.max(this.#worstMs, ms)
    if (nowMs - this.#loggedMs < repeatMs) {
      this.#suppressed += 1
      return
    }
    const worst = this.#worstMs === 0 ? {} : { ms: Math.round(this.#worstMs) }
    const before = this.#suppressed === 0 ? {} : { suppressed: this.#suppressed }
    this.#options.log[this.#level]({ ...fields, ...worst, ...before }, this.#text)
    this.#loggedMs = nowMs
    this.#suppressed = 0
    this.#worstMs = 0
  }
}

const noDetails = {}

export class RaftLogger implements DriverObserver {
  readonly #options: RaftLoggerOptions
  readonly #slowFsync: RateLimitedMessage
  readonly #slowApply: RateLimitedMessage
  readonly #lateHeartbeatsSent: RateLimitedMessage
  readonly #lateHeartbeatsReceived: RateLimitedMessage
  readonly #stalls: RateLimitedMessage
  readonly #elections: RateLimitedMessage
  readonly #diskFull: RateLimitedMessage
  #role: Role = 'follower'
  #lead: NodeId = 0

  constructor(options: RaftLoggerOptions) {
    this.#options = options
    const limited = (level: Level, text: string) => new RateLimitedMessage(options, level, text)
    this.#slowFsync = limited('warn', 'slow disk: Raft log fsync took too long')
    this.#slowApply = limited('warn', 'applying committed entries is slow')
    this.#lateHeartbeatsSent = limited(
      'warn',
      'heartbeats sent late; this node or its disk is overloaded',
    )
    this.#lateHeartbeatsReceived = limited('warn', 'heartbeats from the leader arrived late')
    this.#stalls = limited('warn', 'event loop stalled; the machine is overloaded')
    this.#elections = limited('warn', 'election timeout; starting an election')
    this.#diskFull = limited('error', 'disk full in the data directory; changes are refused')
  }

  fsync(ms: number): void {
    if (ms > slowMs) this.#slowFsync.log(noDetails, ms)
  }

  applied(count: number, ms: number): void {
    if (ms > slowMs) this.#slowApply.log({ entries: count }, ms)
  }

  proposed(): void {
    // Not logged: the client gets the outcome.
  }

  proposal(): void {
    // As above.
  }

  heartbeatGap(ms: number): void {
    if (ms <= this.#options.heartbeatGapMs) return
    if (this.#role === 'leader') this.#lateHeartbeatsSent.log(noDetails, ms)
    else this.#lateHeartbeatsReceived.log({ leader: this.#lead }, ms)
  }

  stall(ms: number): void {
    if (ms > this.#options.heartbeatGapMs) this.#stalls.log(noDetails, ms)
  }

  snapshot(event: SnapshotEvent, peer: NodeId, bytes: number, ms: number): void {
    const { log } = this.#options
    const fields = {
      ...(peer === 0 ? {} : { node: peer }),
      ...(bytes === 0 ? {} : { bytes }),
      ms: Math.round(ms),
    }
    if (event === 'built') log.info(fields, 'built a snapshot')
    else if (event === 'sent') log.info(fields, 'sent a snapshot')
    else if (event === 'installed') log.info(fields, 'installed a snapshot')
    else if (event === 'send-failed') log.warn(fields, 'snapshot transfer failed; retrying')
    else log.error(fields, 'snapshot installation failed')
  }

  leaderChanged(role: Role, lead: NodeId, term: number): void {
    const { log } = this.#options
    const [wasLeader, before] = [this.#role === 'leader', this.#lead]
    this.#role = role
    this.#lead = lead
    if (role === 'leader') {
      if (!wasLeader) log.info({ term }, 'became leader')
    } else if (wasLeader) {
      log.warn(lead === 0 ? { term } : { term, leader: lead }, 'stepped down as leader')
    } else if (lead === before) return
    else if (lead === 0) log.warn({ term, leader: before }, 'lost the leader')
    else log.info({ term, leader: lead }, 'following a new leader')
  }

  electionTimeout(term: number): void {
    this.#elections.log({ term })
  }

  diskFull(): void {
    this.#diskFull.log(noDetails)
  }
}
