/** Reads the output of any one node in the same way: this one or a peer. */

import { systemClock } from '../../base/time/clock.ts'
import { withStallTimeout } from '../../cluster/files/stream.ts'
import type { Peers } from '../../cluster/link/types.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { LogFilter, LogLine } from '../local/log-line.ts'
import type { Page, PageRequest } from '../local/search.ts'
import { decodeLines, linesFrom } from './lines.ts'
import { logKeepaliveMs, type Output, type TailRequest, tail } from './local.ts'
import type { Bounds } from './merge.ts'
import { logPageMethod, openLogsMethod, tailLogsMethod } from './methods.ts'

export interface NodesDeps {
  readonly nodeId: NodeId
  readonly peers: Pick<Peers, 'call' | 'download' | 'states'>
  readonly output: Output
}

export interface LogQuery extends Bounds {
  readonly filter: LogFilter
  /** How many of the newest matching lines; may be `Infinity`. */
  readonly lines: number
  /** Appends the lines of the filter's call that have no newline yet. */
  readonly hasUnfinished?: boolean
}

/** A node's lines as of one moment. */
export interface NodeReader {
  readonly node: NodeId
  /** No line is numbered above it. */
  readonly lastNumber: number
  /** The query's call runs or ran recently, though perhaps it printed nothing. */
  readonly isKnown: boolean
  /** Lines of the query's call that have no newline yet. */
  readonly unfinished: readonly LogLine[]
  /** Rejects with `FndError`. */
  page(request: PageRequest): Promise<Page>
}

const stallMs = 5 * logKeepaliveMs

/** Rejects with `FndError` if the node does not respond. */
export async function openReader(
  deps: NodesDeps,
  node: NodeId,
  query: LogQuery,
): Promise<NodeReader> {
  if (node !== deps.nodeId) return openPeer(deps, node, query)
  const { output } = deps
  const [lastNumber, unfinished] = [output.store.mark(), output.unfinished(query.filter)]
  return {
    node,
    lastNumber,
    isKnown: unfinished !== undefined,
    unfinished: unfinished ?? [],
    page: request => output.store.page(request),
  }
}

async function openPeer(
  { peers }: NodesDeps,
  node: NodeId,
  { filter }: LogQuery,
): Promise<NodeReader> {
  const opened = await openLogsMethod.call(peers, node, { filter })
  const { lastNumber, isKnown } = opened.head
  return {
    node,
    lastNumber,
    isKnown,
    unfinished: decodeLines(opened.body),
    async page(request) {
      const { head, body } = await logPageMethod.call(peers, node, request)
      return { lines: decodeLines(body), rest: head.rest }
    },
  }
}

/** Follows a node until `signal` fires. Batches may be empty. Throws `FndError`. */
export async function* tailOf(
  deps: NodesDeps,
  node: NodeId,
  request: TailRequest,
  signal: AbortSignal,
): AsyncGenerator<readonly LogLine[]> {
  if (node === deps.nodeId) return yield* tail(deps.output, request, signal)
  const { body } = await tailLogsMethod.open(deps.peers, node, request)
  yield* linesFrom(withStallTimeout(systemClock, body, stallMs, signal))
}
