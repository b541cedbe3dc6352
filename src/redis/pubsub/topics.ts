/** The subscriptions of one app: its subscribers on this node, and their number on the others. */

import type { Bytes } from '../../store/redis/codec.ts'
import { matchesGlob } from '../glob.ts'
import { encodeReply, push } from '../reply.ts'
import type { Work } from '../time-share.ts'
import type { Protocol } from '../types.ts'

export const topicKinds = ['channel', 'pattern', 'shard'] as const
export type TopicKind = (typeof topicKinds)[number]

/** One match of a pattern cannot be interrupted, so both are kept short. */
export const channelBytesMax = 4096
export const patternBytesMax = 512

/** About a tenth of a millisecond of matching, at most. */
const comparisonsPerStep = 50_000
const subscribersPerStep = 128

/** About what a subscription takes in memory. */
export function subscriptionBytes(name: Bytes): number {
  return name.length + 256
}

/** An encoded message, which is in memory once however many subscribers have yet to read it. */
export interface SharedText {
  readonly text: Bytes
  holders: number
  payer: { chargeOutput(bytes: number): void } | undefined
}

export class Message {
  /** The elements of the push: its type, any pattern, the channel and the message. */
  readonly items: readonly Bytes[]
  readonly #encoded: (SharedText | undefined)[] = [undefined, undefined]

  constructor(items: readonly Bytes[]) {
    this.items = items
  }

  encode(protocol: Protocol): SharedText {
    let shared = this.#encoded[protocol - 2]
    if (shared === undefined) {
      shared = { text: encodeReply(push(this.items), protocol), holders: 0, payer: undefined }
      this.#encoded[protocol - 2] = shared
    }
    return shared
  }
}

export interface Subscriber {
  deliver(message: Message): void
}

export class Topic {
  readonly kind: TopicKind
  readonly name: Bytes
  readonly local = new Set<Subscriber>()
  /** The number of subscribers by node. */
  readonly remote = new Map<number, number>()

  constructor(kind: TopicKind, name: Bytes) {
    this.kind = kind
    this.name = name
  }

  get count(): number {
    let count = this.local.size
    for (const more of this.remote.values()) count += more
    return count
  }
}

/** Holds only topics that have a subscriber. */
export class Topics {
  readonly channel = new Map<Bytes, Topic>()
  readonly pattern = new Map<Bytes, Topic>()
  readonly shard = new Map<Bytes, Topic>()
  /** The size of the subscriptions on this node. */
  localBytes = 0

  update(kind: TopicKind, name: Bytes, change: (topic: Topic) => void): Topic {
    const topic = this[kind].get(name) ?? new Topic(kind, name)
    const before = topic.local.size
    change(topic)
    this.localBytes += (topic.local.size - before) * subscriptionBytes(name)
    if (topic.count === 0) this[kind].delete(name)
    else this[kind].set(name, topic)
    return topic
  }

  /** The topics that receive a message to this channel. Undefined if patterns must be matched. */
  exactly(channel: Bytes, isSharded: boolean): Topic[] | undefined {
    if (!isSharded && this.pattern.size > 0 && channel.length <= channelBytesMax) return undefined
    const exact = (isSharded ? this.shard : this.channel).get(channel)
    return exact === undefined ? [] : [exact]
  }

  /** The topics that receive a message to this channel, which is not sharded. */
  *matching(channel: Bytes): Work<Topic[]> {
    const exact = this.channel.get(channel)
    const patterns = yield* filterByGlob(
      this.pattern.values(),
      topic => topic.name,
      () => channel,
    )
    return exact === undefined ? patterns : [exact, ...patterns]
  }

  *list(kind: TopicKind, pattern: Bytes): Work<Bytes[]> {
    return yield* filterByGlob(
      this[kind].keys(),
      () => pattern,
      name => name,
    )
  }

  *all(): Generator<Topic> {
    for (const kind of topicKinds) yield* this[kind].values()
  }
}

function* filterByGlob<T>(
  items: Iterator<T, undefined>,
  patternOf: (item: T) => Bytes,
  textOf: (item: T) => Bytes,
): Work<T[]> {
  const found: T[] = []
  // The loop is in a plain function, which the compiler optimizes better than a generator.
  const step = (): boolean => {
    for (let comparisons = 0; comparisons < comparisonsPerStep; ) {
      const { done, value } = items.next()
      if (done) return false
      const [pattern, text] = [patternOf(value), textOf(value)]
      if (matchesGlob(pattern, text)) found.push(value)
      comparisons += (pattern.length + 4) * (text.length + 4)
    }
    return true
  }
  while (step()) yield
  return found
}

export function* deliverLocally(topic: Topic, channel: Bytes, payload: Bytes): Work<void> {
  const message = new Message(
    topic.kind === 'pattern'
      ? ['pmessage', topic.name, channel, payload]
      : [topic.kind === 'shard' ? 'smessage' : 'message', channel, payload],
  )
  let count = 0
  for (const subscriber of topic.local) {
    subscriber.deliver(message)
    if (++count % subscribersPerStep === 0) yield
  }
}
