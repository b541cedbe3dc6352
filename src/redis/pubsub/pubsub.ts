/**
 * Pub/sub for the whole cluster, without the log. Every node knows how many subscribers each topic
 * has on each other node, and sends a message only to the nodes that have some.
 */
import type { Peers } from '../../cluster/link/types.ts'
import { encodeReply } from '../reply.ts'
import { RequestParser } from '../server/parser.ts'
import type { Bytes } from '../types.ts'
import { type BatchHead, PeerStream } from './peer-stream.ts'
import { deliverLocally, type Subscriber, type Topic, type TopicKind, Topics } from './topics.ts'

const probeEveryMs = 1000
const noLimits = { argumentBytes: Infinity, requestBytes: Infinity }

export class PubSub implements Disposable {
  readonly #peers: Pick<Peers, 'call' | 'states'>
  readonly #apps = new Map<string, Topics>()
  readonly #streams = new Map<number, PeerStream>()
  readonly #timer: Timer
  publishedMessages = 0

  constructor(peers: Pick<Peers, 'call' | 'states'>) {
    this.#peers = peers
    this.#timer = setInterval(() => this.probe(), probeEveryMs).unref()
    this.probe()
  }

  topicsOf(appId: string): Topics {
    let topics = this.#apps.get(appId)
    if (topics === undefined) {
      topics = new Topics()
      this.#apps.set(appId, topics)
    }
    return topics
  }

  /** The other nodes know of the change once `flushed` resolves. */
  setSubscribed(
    appId: string,
    kind: TopicKind,
    name: Bytes,
    subscriber: Subscriber,
    isSubscribed: boolean,
  ): void {
    const topic = this.topicsOf(appId).update(kind, name, ({ local }) =>
      isSubscribed ? local.add(subscriber) : local.delete(subscriber),
    )
    for (const stream of this.#streams.values()) stream.write(countRecord(appId, topic))
  }

  /** Resolves when the reachable peers have applied all changes and messages so far. */
  async flushed(): Promise<void> {
    await Promise.all(this.#streams.values().map(stream => stream.flushed()))
  }

  /** Whether a peer's counts are still unknown, or too much is queued for it. */
  get isBehind(): boolean {
    for (const stream of this.#streams.values()) if (stream.isBehind) return true
    return false
  }

  countSubscribers(appId: string, channel: Bytes, isSharded: boolean): number {
    const topics = this.topicsOf(appId).matching(channel, isSharded)
    return topics.reduce((sum, topic) => sum + topic.count, 0)
  }

  /** Returns the number of subscribers in the cluster. */
  publish(appId: string, channel: Bytes, message: Bytes, isSharded: boolean): number {
    this.publishedMessages += 1
    const nodes: number[] = []
    let count = 0
    for (const topic of this.topicsOf(appId).matching(channel, isSharded)) {
      count += topic.count
      deliverLocally(topic, channel, message)
      for (const node of topic.remote.keys()) if (!nodes.includes(node)) nodes.push(node)
    }
    if (nodes.length === 0) return count
    const record = encodeReply([isSharded ? 'spublish' : 'publish', appId, channel, message], 2)
    for (const node of nodes) this.#streams.get(node)?.writeMessage(record)
    return count
  }

  /** Handles a call of `pubSubMethod`. */
  receive(from: number, head: BatchHead, body: Uint8Array) {
    return this.#streamTo(from).receive(head, body)
  }

  /** Follows the membership, and checks each peer. A silent peer's subscribers stop counting. */
  probe(): void {
    const states = this.#peers.states()
    for (const { id, isConnected } of states) {
      const stream = this.#streamTo(id)
      if (isConnected || !stream.isDown) stream.probe()
    }
    for (const id of this.#streams.keys()) {
      if (states.some(state => state.id === id)) continue
      this.#streams.delete(id)
      this.#forgetCounts(id)
    }
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
  }

  #streamTo(nodeId: number): PeerStream {
    const known = this.#streams.get(nodeId)
    if (known !== undefined) return known
    const stream = new PeerStream({
      nodeId,
      peers: this.#peers,
      localCounts: () => this.#localCounts(),
      applyRecords: body => this.#applyRecords(nodeId, body),
      forgetCounts: () => this.#forgetCounts(nodeId),
    })
    this.#streams.set(nodeId, stream)
    stream.probe()
    return stream
  }

  #localCounts(): Bytes {
    let text = ''
    for (const [appId, topics] of this.#apps) {
      for (const topic of topics.all()) if (topic.local.size > 0) text += countRecord(appId, topic)
    }
    return text
  }

  #applyRecords(from: number, body: Uint8Array): void {
    const parser = new RequestParser(noLimits)
    parser.feed(Buffer.from(body.buffer, body.byteOffset, body.length).toString('latin1'))
    for (let record = parser.next(); Array.isArray(record); record = parser.next()) {
      const [type, appId, name, value] = record as [string, string, Bytes, Bytes]
      const topics = this.topicsOf(appId)
      if (type === 'publish' || type === 'spublish') {
        for (const topic of topics.matching(name, type === 'spublish')) {
          deliverLocally(topic, name, value)
        }
      } else {
        topics.update(type as TopicKind, name, ({ remote }) =>
          value === '0' ? remote.delete(from) : remote.set(from, Number(value)),
        )
      }
    }
  }

  #forgetCounts(nodeId: number): void {
    for (const topics of this.#apps.values()) {
      for (const { kind, name, remote } of topics.all()) {
        if (remote.has(nodeId)) topics.update(kind, name, () => remote.delete(nodeId))
      }
    }
  }
}

function countRecord(appId: string, { kind, name, local }: Topic): Bytes {
  return encodeReply([kind, appId, name, String(local.size)], 2)
}
