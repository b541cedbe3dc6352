/** Collects the output of functions from all nodes; each node keeps only its own. */
import type { LogLine } from '../../exec/output/call-log.ts'
import type { NodeId } from '../../raft/types.ts'
import { askAll } from '../ask.ts'
import { countOf, fieldOf } from '../bundles/stream.ts'
import type { PeerHandlers, Peers } from '../link/types.ts'
import { Follow, type NodeLineListener } from './follow.ts'
import { decodeLines } from './lines.ts'
import { type NodeLine, type NodeLines, newestOf } from './merge.ts'
import { linesSince, logHandlers, type Output } from './serve.ts'

export interface ClusterLogsParts {
  readonly nodeId: NodeId
  readonly peers: Pick<Peers, 'call' | 'download' | 'states'>
  readonly output: Output
}

export interface FoundLines {
  readonly lines: readonly NodeLine[]
  /** The nodes that answered, including this one. */
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
}

export interface FnLines extends FoundLines {
  readonly fnId: string
  /** The newest line of each node when it was asked: from there on it can be followed. */
  readonly lastNumbers: ReadonlyMap<NodeId, number>
}

export interface CallLines extends FoundLines {
  /** A node remembers the call, though perhaps it printed nothing. */
  readonly isKnown: boolean
}

/** Size limits of one node's answer, and of all answers to one request. */
const answerBytesMax = 8 * 1024 * 1024
const answersBytesMax = 64 * 1024 * 1024

export class ClusterLogs {
  readonly #parts: ClusterLogsParts
  /** Peer handlers that serve this node's output. */
  readonly handlers: PeerHandlers

  constructor(parts: ClusterLogsParts) {
    this.#parts = parts
    this.handlers = logHandlers(parts.output)
  }

  /** The newest lines of a function. */
  async ofFn(fnId: string, lines: number): Promise<FnLines> {
    const { nodeId, peers, output } = this.#parts
    const own = { lines: output.ofFn(fnId, lines), isCut: false, lastNumber: output.lastNumber }
    const head = { fnId, lines, bytes: this.#bytesMax }
    const asked = await askAll(peers, { method: 'logs.fn', head }, answer => ({
      lines: decodeLines(answer.body, fnId),
      isCut: fieldOf(answer.head, 'isCut') === true,
      lastNumber: countOf(answer.head, 'lastNumber'),
    }))
    const answers = byNode([{ node: nodeId, value: own }, ...asked.answers])
    const sources = answers.map(({ node, value }) => ({ node, ...value }))
    return {
      ...found(sources, lines, asked.missing),
      fnId,
      lastNumbers: new Map(sources.map(({ node, lastNumber }) => [node, lastNumber])),
    }
  }

  /** All lines of a call, wherever it ran. */
  async ofCall(callId: string): Promise<CallLines> {
    const { nodeId, peers, output } = this.#parts
    const head = { callId, bytes: this.#bytesMax }
    const asked = await askAll(peers, { method: 'logs.call', head }, answer => {
      const fnId = fieldOf(answer.head, 'fnId')
      return typeof fnId === 'string' ? decodeLines(answer.body, fnId) : undefined
    })
    const answers = byNode([{ node: nodeId, value: output.ofCall(callId) }, ...asked.answers])
    const sources = answers.map(({ node, value = [] }) => ({ node, lines: value, isCut: false }))
    return {
      ...found(sources, Number.POSITIVE_INFINITY, asked.missing),
      isKnown: answers.some(({ value }) => value !== undefined),
    }
  }

  /**
   * Each line of the function after those of `past`, on all nodes. Throws `too-many-followers`.
   * Returns what ends it.
   */
  follow({ fnId, lastNumbers }: FnLines, listener: NodeLineListener): () => void {
    const { nodeId, peers, output } = this.#parts
    const marked = (lines: readonly LogLine[]) => lines.map(line => ({ ...line, node: nodeId }))
    let before: void | Promise<void>
    const end = output.follow(fnId, async lines => {
      await before
      await listener(marked(lines))
    })
    // Lines printed while the others were asked; read in this turn, so none is lost or doubled.
    const after = lastNumbers.get(nodeId) ?? 0
    const missed = linesSince(output, { fnId, after, sinceMs: 0 })
    if (missed.length > 0) before = listener(marked(missed))
    const others = new Follow({ nodeId, peers, fnId, lastNumbers, listener })
    return () => {
      end()
      others.close()
    }
  }

  get #bytesMax(): number {
    const nodes = this.#parts.peers.states().length
    return Math.min(answerBytesMax, Math.floor(answersBytesMax / Math.max(nodes, 1)))
  }
}

function byNode<T extends { readonly node: NodeId }>(answers: readonly T[]): T[] {
  return answers.toSorted((a, b) => a.node - b.node)
}

function found(
  sources: readonly NodeLines[],
  count: number,
  missing: readonly NodeId[],
): FoundLines {
  return { lines: newestOf(sources, count), nodes: sources.map(({ node }) => node), missing }
}
