/**
 * Searches and follows the output of functions on all nodes; each node keeps only its own.
 *
 * A search opens a reader on each connected node (`nodes.ts`), and merges their pages by line
 * number, which is a time. It reads backward to find where the result starts, and then forward to
 * send it. A node that fails is left out, and named in the result. Following continues on each node
 * from the last number that the search has covered (`follow.ts`).
 */
import { FndError, ignoreOperational } from '../../base/errors.ts'
import type { PeerHandlers } from '../../cluster/link/types.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { noticeText, weightOf } from '../local/log-line.ts'
import { pageLinesMax } from '../local/search.ts'
import { type FollowStart, LogFollower, type NodeLineListener, noticeLine } from './follow.ts'
import { type Bounds, type NodeLine, type Progress, rangeOn, takeInOrder } from './merge.ts'
import { type LogQuery, type NodeReader, type NodesDeps, openReader } from './nodes.ts'
import { logHandlers } from './serve.ts'
import { SearchSlots } from './slots.ts'

/** Dispose of it when the lines are read or no longer wanted. */
export interface FoundLines extends FollowStart, Disposable {
  /** The nodes that responded, including this one. */
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
  /** There are lines, or a node remembers the query's call. */
  readonly isKnown: boolean
  /** Older lines match too. */
  readonly isCut: boolean
  /** Oldest first, read as they are consumed. Throws `client-gone`. */
  readonly batches: AsyncIterable<readonly NodeLine[]>
}

export interface CallLines {
  readonly isKnown: boolean
  readonly lines: readonly NodeLine[]
}

/** A result up to this size is kept when it is found; a larger one is read a second time. */
const keptWeightMax = 1024 * 1024
const callWeightMax = 32 * 1024 * 1024

export class ClusterLogs {
  readonly #deps: NodesDeps
  readonly #slots = new SearchSlots()
  /** Peer handlers that serve this node's output. */
  readonly handlers: PeerHandlers

  constructor(deps: NodesDeps) {
    this.#deps = deps
    this.handlers = logHandlers(deps.output)
  }

  /** Finds the newest matching lines. Rejects with `too-many-searches` or `client-gone`. */
  async search(query: LogQuery, signal?: AbortSignal): Promise<FoundLines> {
    const { nodeId, peers } = this.#deps
    const free = await this.#slots.take(signal)
    try {
      const all = [{ id: nodeId, isConnected: true }, ...peers.states()].sort((a, b) => a.id - b.id)
      const opening = all
        .filter(({ isConnected }) => isConnected)
        .map(({ id }) => openReader(this.#deps, id, query).catch(ignoreOperational))
      const readers = (await Promise.all(opening)).filter(reader => reader !== undefined)
      const search = new Search(nodeId, readers, query, signal)
      const { isCut, isEmpty, kept, bounds } = await search.findStart()
      if (kept !== undefined) free()
      const nodes = search.readers.map(({ node }) => node)
      return {
        filter: query.filter,
        lastNumbers: new Map(search.readers.map(({ node, lastNumber }) => [node, lastNumber])),
        nodes,
        missing: all.map(({ id }) => id).filter(id => !nodes.includes(id)),
        isKnown: !isEmpty || readers.some(({ isKnown }) => isKnown),
        isCut,
        batches: search.read(kept, bounds),
        [Symbol.dispose]: free,
      }
    } catch (error) {
      free()
      throw error
    }
  }

  /** All lines of a call, wherever it ran, if it belongs to one of `appIds`. */
  async ofCall(callId: string, appIds?: readonly string[]): Promise<CallLines> {
    const filter = { callId, appIds }
    using found = await this.search({ filter, lines: Infinity, hasUnfinished: true })
    const lines: NodeLine[] = []
    let weight = 0
    for await (const batch of found.batches) {
      for (const line of batch) {
        weight += weightOf(line)
        if (weight <= callWeightMax) lines.push(line)
        else {
          const text = noticeText('the rest is omitted; use fnd logs')
          return { isKnown: true, lines: [...lines, { ...line, text }] }
        }
      }
    }
    return { isKnown: found.isKnown, lines }
  }

  /** Throws `too-many-followers`. */
  checkCanFollow(): void {
    this.#deps.output.followers.checkRoom()
  }

  /** Continues a search with new lines. Returns a function that stops following. */
  follow(start: FollowStart, listener: NodeLineListener): () => void {
    const follower = new LogFollower(this.#deps, start, listener)
    return () => follower.close()
  }
}

/** One query. It reads backward to find where the result starts, and then forward from there. */
class Search {
  /** A node that fails is removed. */
  readers: readonly NodeReader[]
  readonly #nodeId: NodeId
  readonly #query: LogQuery
  readonly #signal: AbortSignal | undefined

  constructor(
    nodeId: NodeId,
    readers: readonly NodeReader[],
    query: LogQuery,
    signal?: AbortSignal,
  ) {
    this.#nodeId = nodeId
    this.readers = readers
    this.#query = query
    this.#signal = signal
  }

  /** `kept` is the whole result, newest first, if it is small. Otherwise it is within `bounds`. */
  async findStart() {
    const query = this.#query
    const kept: NodeLine[] = []
    let [count, weight] = [0, 0]
    const result = (isCut: boolean, bounds: Bounds) => ({
      isCut,
      isEmpty: count === 0,
      kept: weight <= keptWeightMax ? kept : undefined,
      bounds,
    })
    if (query.lines === 0) return result(false, query)
    for await (const batch of this.#merge(query, true, query.lines + 1)) {
      for (const line of batch) {
        if (count === query.lines) return result(true, { after: line, before: query.before })
        count += 1
        weight += weightOf(line)
        if (weight <= keptWeightMax) kept.push(line)
        else if (query.lines === Infinity) return result(false, query)
      }
    }
    return result(false, query)
  }

  async *read(kept: NodeLine[] | undefined, bounds: Bounds): AsyncGenerator<readonly NodeLine[]> {
    if (kept === undefined) {
      let reported = this.readers
      for await (const batch of this.#merge(bounds, false, pageLinesMax)) {
        const lost = reported.filter(reader => !this.readers.includes(reader))
        reported = this.readers
        yield [...batch, ...lost.map(({ node }) => this.#lostNotice(node))]
      }
    } else yield kept.reverse()
    if (this.#query.hasUnfinished !== true) return
    yield this.readers.flatMap(({ node, unfinished }) => unfinished.map(one => ({ ...one, node })))
  }

  #lostNotice(node: NodeId): NodeLine {
    const text = `further output of node ${node} is missing: it cannot be reached`
    return noticeLine(this.#nodeId, this.#query.filter, text)
  }

  /** Holds one page of each node. Batches may be empty. */
  async *#merge(bounds: Bounds, isBackward: boolean, wanted: number): AsyncGenerator<NodeLine[]> {
    const request = {
      filter: this.#query.filter,
      isBackward,
      linesMax: Math.min(wanted, pageLinesMax),
    }
    const nodes = this.readers.map((reader): Progress & { reader: NodeReader } => {
      const { node, lastNumber } = reader
      return { reader, node, lines: [], rest: rangeOn(node, lastNumber, bounds) }
    })
    const fill = async (one: (typeof nodes)[number]) => {
      if (one.lines.length > 0 || one.rest === undefined) return
      const page = await one.reader.page({ ...request, range: one.rest }).catch(ignoreOperational)
      if (page === undefined) this.readers = this.readers.filter(reader => reader !== one.reader)
      one.lines = page?.lines.toReversed() ?? []
      one.rest = page?.rest
    }
    while (nodes.some(({ rest }) => rest !== undefined)) {
      if (this.#signal?.aborted === true) throw new FndError('client-gone')
      await Promise.all(nodes.map(fill))
      yield takeInOrder(nodes, isBackward)
    }
  }
}
