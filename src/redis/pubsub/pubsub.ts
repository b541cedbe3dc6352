/**
 * Pub/sub for the whole cluster, without the log. Every node knows how many subscribers each topic
 * has on each other node, and sends a message only to the nodes that have some.
 */

import { every } from '../../base/faults.ts'
import { backgroundClock } from '../../base/time/clock.ts'
import type { Peers } from '../../cluster/link/types.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import { encodeReply } from '../reply.ts'
import { RequestParser } from '../server/parser.ts'
import type { TimeShare, Work } from '../time-share.ts'
import type { OnFault } from '../types.ts'
import { MessageBacklog } from './backlog.ts'
import { type BatchHead, PeerStream } from './peer-stream.ts'
import {
  deliverAtOnce,
  deliverInSteps,
  type Subscriber,
  type Topic,
  type TopicKind,
  Topics,
} from './topics.ts'

const probeEveryMs = 1000
/** How often a peer that is busy with an app's messages is asked whether it still is. */
const busyProbeMs = 5
/** The executor waits for counts, so they do not wait for the other work of their app. */
const countingQueue = 'executor'
const peersQueue = 'peers'
const resetBytesMax = 512 * 1024
/** What a message from a peer takes in memory beside its text. */
const messageOverhead = 64
const noLimits = { argumentBytes: Infinity, requestBytes: Infinity }

type PeerMessage = readonly [type: string, appId: string, channel: Bytes, payload: Bytes]

export class PubSub implements Disposable {
  readonly #peers: Pick<Peers, 'call' | 'states'>
  readonly #apps = new Map<string, Topics>()
  readonly #streams = new Map<number, PeerStream>()
  readonly #share: TimeShare
  readonly #onFault: OnFault
  /** Messages from peers that have not been delivered. */
  readonly #inbox = new MessageBacklog()
  /** By app: what its publishers wait for. */
  readonly #waits = new Map<string, Promise<void>>()
  /** By node: the counts that it has yet to be sent after a reset. */
  readonly #resets = new Map<number, Generator<Bytes, void>>()
  readonly #timer: Disposable
  publishedMessages = 0
  droppedMessages = 0

  constructor(peers: Pick<Peers, 'call' | 'states'>, share: TimeShare, onFault: OnFault) {
    this.#peers = peers
    this.#share = share
    this.#onFault = onFault
    this.#timer = every(backgroundClock, 'Redis pub/sub', probeEveryMs, () => this.probe())
    this.probe()
  }

  topicsOf(appId: string): Topics {
    let topics = this.#apps.get(appId)
    if (topics === undefined) {
      topics = new Topics(appId)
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

  /**
   * Undefined unless a peer's counts are still unknown, or too many of the app's messages wait for
   * a peer. Otherwise it resolves when that is worth checking again.
   */
  waitForPeers(appId: string): Promise<void> | undefined {
    for (const stream of this.#streams.values()) {
      if (!stream.isBehind(appId)) continue
      const wait =
        this.#waits.get(appId) ?? waitFor(stream).finally(() => this.#waits.delete(appId))
      this.#waits.set(appId, wait)
      return wait
    }
    return undefined
  }

  countSubscribers(appId: string, channel: Bytes, isSharded: boolean): number | Promise<number> {
    const topics = this.topicsOf(appId)
    const found =
      topics.exactly(channel, isSharded) ??
      this.#share.perform(countingQueue, topics.matching(channel))
    const sum = (all: Topic[]) => all.reduce((count, topic) => count + topic.count, 0)
    return found instanceof Promise ? found.then(sum) : sum(found)
  }

  /** Like `publish`, at less cost, for one topic with few subscribers. Otherwise undefined. */
  publishAtOnce(
    appId: string,
    channel: Bytes,
    message: Bytes,
    isSharded: boolean,
  ): number | undefined {
    const topics = this.topicsOf(appId)
    const topic = topics.exactly(channel, isSharded)?.[0]
    if (topic === undefined) return undefined
    const { count } = topic
    if (!deliverAtOnce(topic, channel, message)) return undefined
    this.#forward(appId, topic.remote.keys(), topics.recordOf(channel, message, isSharded))
    return count
  }

  /** Returns the number of subscribers in the cluster. */
  *publish(appId: string, channel: Bytes, message: Bytes, isSharded: boolean): Work<number> {
    const topics = this.topicsOf(appId)
    const nodes: number[] = []
    let count = 0
    let isFirst = true
    for (const topic of topics.exactly(channel, isSharded) ?? (yield* topics.matching(channel))) {
      if (!isFirst) yield
      isFirst = false
      count += topic.count
      for (const node of topic.remote.keys()) if (!nodes.includes(node)) nodes.push(node)
      if (!deliverAtOnce(topic, channel, message)) yield* deliverInSteps(topic, channel, message)
    }
    this.#forward(appId, nodes, topics.recordOf(channel, message, isSharded))
    return count
  }

  #forward(appId: string, nodes: Iterable<number>, record: Bytes): void {
    this.publishedMessages += 1
    for (const node of nodes) {
      if (this.#streams.get(node)?.writeMessage(appId, record) === false) this.droppedMessages += 1
    }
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
    this.#timer[Symbol.dispose]()
  }

  #streamTo(nodeId: number): PeerStream {
    const known = this.#streams.get(nodeId)
    if (known !== undefined) return known
    const stream = new PeerStream({
      nodeId,
      peers: this.#peers,
      localCounts: () => this.#localCounts(nodeId),
      applyRecords: body => this.#applyRecords(nodeId, body),
      forgetCounts: () => this.#forgetCounts(nodeId),
      busyApps: () => this.#inbox.busyApps,
      onFault: cause => this.#onFault(cause, 'Redis pub/sub'),
    })
    this.#streams.set(nodeId, stream)
    stream.probe()
    return stream
  }

  /** Returns this node's counts. If there are many, it returns some, and they follow as changes. */
  #localCounts(nodeId: number): Bytes {
    const records = this.#countRecords()
    this.#resets.delete(nodeId)
    let text = ''
    while (text.length < resetBytesMax) {
      const { done, value } = records.next()
      if (done) return text
      text += value
    }
    // All of them, because the node ignores a reset in a response if another has overtaken it.
    const all = this.#countRecords()
    this.#resets.set(nodeId, all)
    const work = this.#writeCounts(nodeId, all)
    this.#share.runLater(peersQueue, () => this.#share.start(peersQueue, 'Redis pub/sub', work))
    return text
  }

  *#countRecords(): Generator<Bytes, void> {
    for (const [appId, topics] of this.#apps) {
      for (const topic of topics.all()) yield topic.local.size > 0 ? countRecord(appId, topic) : ''
    }
  }

  *#writeCounts(nodeId: number, records: Generator<Bytes, void>): Work<void> {
    while (this.#resets.get(nodeId) === records) {
      const { done, value } = records.next()
      if (done) this.#resets.delete(nodeId)
      else if (value !== '') this.#streams.get(nodeId)?.write(value)
      yield
    }
  }

  #applyRecords(from: number, body: Uint8Array): void {
    const parser = new RequestParser(noLimits)
    parser.feed(Buffer.from(body.buffer, body.byteOffset, body.length).toString('latin1'))
    // Consecutive messages of one app.
    const runs: { appId: string; messages: PeerMessage[]; bytes: number }[] = []
    for (let record = parser.next(); Array.isArray(record); record = parser.next()) {
      const message = record as unknown as PeerMessage
      const [type, appId, name, value] = message
      if (type === 'publish' || type === 'spublish') {
        let run = runs.at(-1)
        if (run?.appId !== appId) {
          run = { appId, messages: [], bytes: 0 }
          runs.push(run)
        }
        run.messages.push(message)
        run.bytes += name.length + value.length + messageOverhead
      } else {
        this.topicsOf(appId).update(type as TopicKind, name, ({ remote }) =>
          value === '0' ? remote.delete(from) : remote.set(from, Number(value)),
        )
      }
    }
    for (const { appId, messages, bytes } of runs) {
      if (!this.#inbox.add(appId, bytes)) this.droppedMessages += messages.length
      else this.#share.start(appId, 'Redis pub/sub', this.#deliver(appId, messages, bytes))
    }
  }

  *#deliver(appId: string, messages: readonly PeerMessage[], bytes: number): Work<void> {
    try {
      const topics = this.topicsOf(appId)
      for (const [type, , channel, payload] of messages) {
        const found =
          topics.exactly(channel, type === 'spublish') ?? (yield* topics.matching(channel))
        for (const topic of found) {
          if (!deliverAtOnce(topic, channel, payload))
            yield* deliverInSteps(topic, channel, payload)
          yield
        }
      }
    } finally {
      this.#inbox.remove(appId, bytes)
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

async function waitFor(stream: PeerStream): Promise<void> {
  if (stream.flushed() === undefined) {
    await Bun.sleep(busyProbeMs)
    stream.probe()
  }
  await stream.flushed()
}

function countRecord(appId: string, { kind, name, local }: Topic): Bytes {
  return encodeReply([kind, appId, name, String(local.size)], 2)
}
