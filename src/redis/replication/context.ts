/** What commands see of the executor during one request. */

import { type Bytes, field } from '../../store/redis/codec.ts'
import type { WorkLimits } from '../data/work.ts'
import { qualifiedKey } from '../databases.ts'
import type { ExecutionContext, ExecutionLimits, KeyCounters } from '../types.ts'
import type { Publication } from './messages.ts'
import type { Overlay } from './rows/overlay.ts'
import type { Space } from './rows/spaces.ts'

export interface ContextPorts {
  random(): number
  countSubscribers(appId: string, channel: Bytes, isSharded: boolean): number
}

/** Further events of one request are dropped, so that they cannot exhaust the leader's memory. */
const eventBytesMax = 16 * 2 ** 20

type Undoable = Pick<Overlay, 'mark' | 'undo'>

export class RequestContext implements ExecutionContext {
  readonly appId: string
  readonly rows: Space
  readonly nowMs: number
  readonly limits: ExecutionLimits
  work: WorkLimits
  /** Qualified keys. A number stands for all keys of that database. */
  readonly changedKeys: (Bytes | number)[] = []
  readonly publications: Publication[] = []
  /** Keyspace events, as the fields app, channel and message. */
  events: Bytes = ''
  isTimeLogged = false
  readonly #overlay: Undoable
  readonly #ports: ContextPorts

  constructor(
    request: Pick<RequestContext, 'appId' | 'rows' | 'nowMs' | 'limits' | 'work'>,
    overlay: Undoable,
    ports: ContextPorts,
  ) {
    this.appId = request.appId
    this.rows = request.rows
    this.nowMs = request.nowMs
    this.limits = request.limits
    this.work = request.work
    this.#overlay = overlay
    this.#ports = ports
  }

  get counters(): KeyCounters {
    return this.rows.counters
  }

  usedBytes(): number {
    return this.rows.bytes
  }

  random(): number {
    return this.#ports.random()
  }

  keyChanged(database: number, key: Bytes): void {
    this.changedKeys.push(qualifiedKey(database, key))
  }

  allKeysChanged(database: number): void {
    this.changedKeys.push(database)
  }

  logTime(): void {
    this.isTimeLogged = true
  }

  publish(channel: Bytes, message: Bytes, isSharded: boolean): number {
    this.publications.push({ channel, message, isSharded })
    return this.#ports.countSubscribers(this.appId, channel, isSharded)
  }

  announce(channel: Bytes, message: Bytes): void {
    if (this.events.length > eventBytesMax) return
    this.events += field(this.appId) + field(channel) + field(message)
    // The events are published when the entry is committed, so there must be one.
    this.logTime()
  }

  atomically<T>(work: () => T): T {
    const { mark } = this.#overlay
    const { bytes, counters } = this.rows
    const { hits, misses, expired, writes } = counters
    const changedCount = this.changedKeys.length
    const publishedCount = this.publications.length
    const { events } = this
    try {
      return work()
    } catch (error) {
      this.#overlay.undo(mark)
      this.rows.bytes = bytes
      Object.assign(counters, { hits, misses, expired, writes })
      this.changedKeys.length = changedCount
      this.publications.length = publishedCount
      this.events = events
      throw error
    }
  }
}
