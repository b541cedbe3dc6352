/** What one connection has subscribed to, until it closes, resets or authenticates again. */

import type { Bytes } from '../../store/redis/codec.ts'
import type { PubSub } from '../pubsub/pubsub.ts'
import {
  type Message,
  type Subscriber,
  subscriptionBytes,
  type TopicKind,
  topicKinds,
} from '../pubsub/topics.ts'
import type { Work } from '../time-share.ts'

export class Subscriptions implements Subscriber {
  readonly channel = new Set<Bytes>()
  readonly pattern = new Set<Bytes>()
  readonly shard = new Set<Bytes>()
  bytes = 0
  readonly #pubsub: PubSub
  #receiver: Subscriber | undefined

  constructor(pubsub: PubSub, receiver: Subscriber) {
    this.#pubsub = pubsub
    this.#receiver = receiver
  }

  get size(): number {
    return this.channel.size + this.pattern.size + this.shard.size
  }

  get hasEnded(): boolean {
    return this.#receiver === undefined
  }

  deliver(message: Message): void {
    this.#receiver?.deliver(message)
  }

  set(appId: string, kind: TopicKind, name: Bytes, isOn: boolean): void {
    const names = this[kind]
    if (names.has(name) === isOn) return
    // The name is listed for as long as the topic may have this subscriber, even after a bug.
    names.add(name)
    this.#pubsub.setSubscribed(appId, kind, name, this, isOn)
    if (!isOn) names.delete(name)
    this.bytes += isOn ? subscriptionBytes(name) : -subscriptionBytes(name)
  }

  /** Stops the messages at once, and returns the work of leaving the topics. */
  end(appId: string, onFault: (cause: unknown) => void): Work<void> {
    this.#receiver = undefined
    return this.#leaveAll(appId, onFault)
  }

  *#leaveAll(appId: string, onFault: (cause: unknown) => void): Work<void> {
    for (const kind of topicKinds) {
      for (const name of this[kind]) {
        try {
          this.#pubsub.setSubscribed(appId, kind, name, this, false)
        } catch (cause) {
          onFault(cause)
          this.#pubsub.setSubscribed(appId, kind, name, this, false)
        }
        yield
      }
    }
  }
}
