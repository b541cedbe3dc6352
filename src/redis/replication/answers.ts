/** The answers of the executor's current pass. Those with effects travel in its entry. */
import type { Bytes } from '../../store/redis/codec.ts'
import type { Parcel } from '../../store/redis/entry.ts'
import type { AppQueues } from './app-queues.ts'
import { encodeAnswer, pauseId } from './messages.ts'

export class Answers {
  /** The size of this pass's replies, including those of the running batch. */
  bytes = 0
  readonly #queues: AppQueues
  /** By stream. */
  #logged = new Map<number, Bytes>()
  #direct = new Map<number, Bytes>()
  #events: Bytes = ''

  constructor(queues: AppQueues) {
    this.#queues = queues
  }

  /** With `appId`, the answer counts towards the pause of that app's batches from the stream. */
  add(stream: number, answer: Bytes, isLogged: boolean, appId?: string): void {
    const answers = isLogged ? this.#logged : this.#direct
    answers.set(stream, (answers.get(stream) ?? '') + answer)
    if (appId === undefined) return
    if (!this.#queues.activate(appId).countReply(stream, answer.length)) return
    const pause = { id: pauseId, isWatching: false, replies: [], publications: [], retry: [appId] }
    this.add(stream, encodeAnswer(pause), isLogged)
  }

  /** The leader publishes these itself, so that those of all nodes' clients keep their order. */
  addEvents(events: Bytes): void {
    this.#events += events
    this.bytes += events.length
  }

  takeEvents(): Bytes {
    const events = this.#events
    this.#events = ''
    return events
  }

  takeLogged(): Parcel[] {
    const parcels = [...this.#logged]
    this.#logged = new Map()
    return parcels
  }

  takeDirect(): Parcel[] {
    if (this.#direct.size === 0) return []
    const parcels = [...this.#direct]
    this.#direct = new Map()
    return parcels
  }
}
