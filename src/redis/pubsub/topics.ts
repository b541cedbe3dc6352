/** The subscriptions of one app: its subscribers on this node, and their number on the others. */
import { matchesGlob } from '../glob.ts'
import type { Bytes } from '../types.ts'

export const topicKinds = ['channel', 'pattern', 'shard'] as const
export type TopicKind = (typeof topicKinds)[number]

/** Every message is matched against every pattern on the event loop, so both are kept short. */
export const channelBytesMax = 4096
export const patternBytesMax = 512

export interface Subscriber {
  /** `items` are the elements of the push: its type, any pattern, the channel and the message. */
  deliver(items: readonly Bytes[]): void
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

  update(kind: TopicKind, name: Bytes, change: (topic: Topic) => void): Topic {
    const topic = this[kind].get(name) ?? new Topic(kind, name)
    change(topic)
    if (topic.count === 0) this[kind].delete(name)
    else this[kind].set(name, topic)
    return topic
  }

  /** The topics that receive a message to this channel. */
  matching(channel: Bytes, isSharded: boolean): Topic[] {
    const exact = (isSharded ? this.shard : this.channel).get(channel)
    const found = exact === undefined ? [] : [exact]
    if (isSharded || channel.length > channelBytesMax) return found
    for (const topic of this.pattern.values()) {
      if (matchesGlob(topic.name, channel)) found.push(topic)
    }
    return found
  }

  *all(): Generator<Topic> {
    for (const kind of topicKinds) yield* this[kind].values()
  }
}

export function deliverLocally(topic: Topic, channel: Bytes, message: Bytes): void {
  if (topic.local.size === 0) return
  const items =
    topic.kind === 'pattern'
      ? ['pmessage', topic.name, channel, message]
      : [topic.kind === 'shard' ? 'smessage' : 'message', channel, message]
  for (const subscriber of topic.local) subscriber.deliver(items)
}
