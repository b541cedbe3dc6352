/** Collects the output of functions from all nodes; each node keeps only its own. */
import type { LogLine } from '../../exec/logs/call-log.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { broadcast } from '../broadcast.ts'
import { countOf, fieldOf } from '../files/stream.ts'
import type { PeerHandlers, Peers } from '../link/types.ts'
import { type NodeLineListener, RemoteLogFollower } from './follow.ts'
import { decodeLines } from './lines.ts'
import { type NodeLine, type NodeLines, newestOf } from './merge.ts'
import { linesSince, logHandlers, type Output } from './serve.ts'

export interface ClusterLogsDeps {
  readonly nodeId: NodeId
  readonly peers: Pick<Peers, 'call' | 'download' | 'states'>
  readonly output: Output
}

export interface FoundLines {
  readonly lines: readonly NodeLine[]
  /** The nodes that responded, including this one. */
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
}

export interface FnLines extends FoundLines {
  readonly fnId: string
  /** Each node's newest line at the time of the request, from which `follow` continues. */
  readonly lastNumbers: ReadonlyMap<NodeId, number>
}

export interface CallLines extends FoundLines {
  /** A node remembers the call, though perhaps it printed nothing. */
  readonly isKnown: boolean
}

/** Size limits of one node's response, and of all responses to one request. */
const responseBytesMax = 8 * 1024 * 1024
const allResponsesBytesMax = 64 * 1024 * 1024

export class ClusterLogs {
  readonly #deps: ClusterLogsDeps
  /** Peer handlers that serve this node's output. */
  readonly handlers: PeerHandlers

  constructor(deps: ClusterLogsDeps) {
    this.#deps = deps
    this.handlers = logHandlers(deps.output)
  }

  /** The newest lines of a function. */
  async ofFn(fnId: string, lines: number): Promise<FnLines> {
    const { nodeId, peers, output } = this.#deps
    const local = { lines: output.ofFn(fnId, lines), isCut: false, lastNumber: output.lastNumber }
    const head = { fnId, lines, bytes: this.#bytesMax }
    const remote = await broadcast(peers, { method: 'logs.fn', head }, response => ({
      lines: decodeLines(response.body, fnId),
      isCut: fieldOf(response.head, 'isCut') === true,
      lastNumber: countOf(response.head, 'lastNumber'),
    }))
    const responses = byNode([{ node: nodeId, value: local }, ...remote.responses])
    const sources = responses.map(({ node, value }) => ({ node, ...value }))
    return {
      ...mergeSources(sources, lines, remote.missing),
      fnId,
      lastNumbers: new Map(sources.map(({ node, lastNumber }) => [node, lastNumber])),
    }
  }

  /** All lines of a call, wherever it ran. */
  async ofCall(callId: string): Promise<CallLines> {
    const { nodeId, peers, output } = this.#deps
    const head = { callId, bytes: this.#bytesMax }
    const remote = await broadcast(peers, { method: 'logs.call', head }, response => {
      const fnId = fieldOf(response.head, 'fnId')
      return typeof fnId === 'string' ? decodeLines(response.body, fnId) : undefined
    })
    const responses = byNode([{ node: nodeId, value: output.ofCall(callId) }, ...remote.responses])
    const sources = responses.map(({ node, value = [] }) => ({ node, lines: value, isCut: false }))
    return {
      ...mergeSources(sources, Number.POSITIVE_INFINITY, remote.missing),
      isKnown: responses.some(({ value }) => value !== undefined),
    }
  }

  /**
   * Follows the function's output on all nodes, after `lastNumbers`. Throws `too-many-followers`.
   * Returns a function that stops following.
   */
  follow({ fnId, lastNumbers }: FnLines, listener: NodeLineListener): () => void {
    const { nodeId, peers, output } = this.#deps
    const withNode = (lines: readonly LogLine[]) => lines.map(line => ({ ...line, node: nodeId }))
    let before: void | Promise<void>
    const unsubscribe = output.follow(fnId, async lines => {
      await before
      await listener(withNode(lines))
    })
    // Lines printed while the peers were queried; read in this turn, so none is lost or doubled.
    const after = lastNumbers.get(nodeId) ?? 0
    const missed = linesSince(output, { fnId, after, sinceMs: 0 })
    if (missed.length > 0) before = listener(withNode(missed))
    const others = new RemoteLogFollower({ nodeId, peers, fnId, lastNumbers, listener })
    return () => {
      unsubscribe()
      others.close()
    }
  }

  get #bytesMax(): number {
    const nodes = this.#deps.peers.states().length
    return Math.min(responseBytesMax, Math.floor(allResponsesBytesMax / Math.max(nodes, 1)))
  }
}

function byNode<T extends { readonly node: NodeId }>(responses: readonly T[]): T[] {
  return responses.toSorted((a, b) => a.node - b.node)
}

function mergeSources(
  sources: readonly NodeLines[],
  count: number,
  missing: readonly NodeId[],
): FoundLines {
  return { lines: newestOf(sources, count), nodes: sources.map(({ node }) => node), missing }
}
