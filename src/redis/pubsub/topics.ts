/** The subscriptions of one app: its subscribers on this node, and their number on the others. */

import type { Bytes } from '../../store/redis/codec.ts'
import { matchesGlob } from '../glob.ts'
import { encodeReply } from '../reply.ts'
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
  /** The push without its first byte, in which the protocols differ. */
  readonly #rest: Bytes
  #array: SharedText | undefined
  #push: SharedText | undefined

  constructor({ kind, name }: Topic, channel: Bytes, payload: Bytes) {
    const start =
      kind === 'pattern' ? messageStarts[kind] + encodeReply(name, 2) : messageStarts[kind]
    this.#rest = withMessage(start, channel, payload)
  }

  encode(protocol: Protocol): SharedText {
    if (protocol === 2) {
      this.#array ??= { text: `*${this.#rest}`, holders: 0, payer: undefined }
      return this.#array
    }
    this.#push ??= { text: `>${this.#rest}`, holders: 0, payer: undefined }
    return this.#push
  }
}

const messageStarts = {
  channel: '3\r\n$7\r\nmessage\r\n',
  pattern: '4\r\n$8\r\npmessage\r\n',
  shard: '3\r\n$8\r\nsmessage\r\n',
}

/** Appends the last two elements. `encodeReply` would join three times as many strings. */
function withMessage(start: Bytes, channel: Bytes, payload: Bytes): Bytes {
  return `${start}$${channel.length}\r\n${channel}\r\n$${payload.length}\r\n${payload}\r\n`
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
  readonly #recordStarts: { readonly publish: Bytes; readonly spublish: Bytes }

  constructor(appId: string) {
    const startOf = (type: string) =>
      ['*4\r\n', encodeReply(type, 2), encodeReply(appId, 2)].join('')
    this.#recordStarts = { publish: startOf('publish'), spublish: startOf('spublish') }
  }

  /** A message as it is sent to a peer. */
  recordOf(channel: Bytes, payload: Bytes, isSharded: boolean): Bytes {
    const { publish, spublish } = this.#recordStarts
    return withMessage(isSharded ? spublish : publish, channel, payload)
  }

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
    for (let comparisons = 0; comparisons < comparisonsPerStep;) {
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

/** Returns false, and does nothing, if the subscribers are too many for one step. */
export function deliverAtOnce(topic: Topic, channel: Bytes, payload: Bytes): boolean {
  if (topic.local.size > subscribersPerStep) return false
  if (topic.local.size === 0) return true
  const message = new Message(topic, channel, payload)
  for (const subscriber of topic.local) subscriber.deliver(message)
  return true
}

export function* deliverInSteps(topic: Topic, channel: Bytes, payload: Bytes): Work<void> {
  const message = new Message(topic, channel, payload)
  let count = 0
  for (const subscriber of topic.local) {
    subscriber.deliver(message)
    if (++count % subscribersPerStep === 0) yield
  }
}
