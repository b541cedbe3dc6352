/** Reads the output of any one node in the same way: this one, a peer, or one of an old release. */

import { FndError } from '../../base/errors.ts'
import { systemClock } from '../../base/time/clock.ts'
import { withStallTimeout } from '../../cluster/files/stream.ts'
import type { Peers } from '../../cluster/link/types.ts'
import type { NodeId } from '../../raft/core/types.ts'
import {
  filtersByOrigin,
  type LogFilter,
  type LogLine,
  type LogSource,
  lineMatcher,
  noticeText,
  numbersPerMs,
  sourceOf,
} from '../local/log-line.ts'
import type { Page, PageRequest } from '../local/search.ts'
import { decodeLines, linesFrom } from './lines.ts'
import { logKeepaliveMs, type Output, type TailRequest, tail } from './local.ts'
import type { Bounds } from './merge.ts'
import {
  callLogsMethod,
  fnLogsMethod,
  followLogsMethod,
  logPageMethod,
  openLogsMethod,
  tailLogsMethod,
} from './methods.ts'

export interface NodesDeps {
  readonly nodeId: NodeId
  readonly peers: Pick<Peers, 'call' | 'download' | 'states'>
  readonly output: Output
  /** Older nodes send no more than a function's id. */
  readonly sourceOf: (fnId: string) => LogSource | undefined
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
  /** Where `tailOf` continues. It differs from `lastNumber` on an older node. */
  readonly followAfter: number
  /** The query's call runs or ran recently, though perhaps it printed nothing. */
  readonly isKnown: boolean
  /** Lines of the query's call that have no newline yet. */
  readonly unfinished: readonly LogLine[]
  /** Rejects with `FndError`. */
  page(request: PageRequest): Promise<Page>
}

const stallMs = 5 * logKeepaliveMs
const olderLinesMax = 10_000
const olderBytesMax = 8 * 1024 * 1024
const noSource = sourceOf({})

/** Rejects with `FndError` if the node does not respond, or is too old for the query. */
export async function openReader(
  deps: NodesDeps,
  node: NodeId,
  query: LogQuery,
): Promise<NodeReader> {
  if (node !== deps.nodeId) {
    return openPeer(deps, node, query).catch(cause => {
      if (!isUnknownMethod(cause) || filtersByOrigin(query.filter)) throw cause
      return openOlderPeer(deps, node, query)
    })
  }
  const { output } = deps
  const [lastNumber, unfinished] = [output.store.mark(), output.unfinished(query.filter)]
  return {
    node,
    lastNumber,
    followAfter: lastNumber,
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
  const { lastNumber, isKnown, knowsOrigins } = opened.head
  if (filtersByOrigin(filter) && !knowsOrigins) throw new FndError('peer-method-unknown')
  return {
    node,
    lastNumber,
    followAfter: lastNumber,
    isKnown,
    unfinished: decodeLines(opened.body, noSource),
    async page(request) {
      const { head, body } = await logPageMethod.call(peers, node, request)
      return { lines: decodeLines(body, noSource), rest: head.rest }
    },
  }
}

/** A release before 0.3.0 has the lines of a call, and the newest lines of a function. */
async function openOlderPeer(deps: NodesDeps, node: NodeId, query: LogQuery): Promise<NodeReader> {
  const { fnId, callId, grep, stream, untilMs } = query.filter
  const isNewest = (grep ?? stream ?? untilMs ?? query.before) === undefined
  if (callId === undefined && !(fnId !== undefined && isNewest && query.lines <= olderLinesMax)) {
    throw new FndError('peer-method-unknown')
  }
  // One line more shows whether the result is cut.
  const request = { fnId, callId, lines: query.lines + 1, bytes: olderBytesMax }
  const { head, body } =
    callId === undefined
      ? await fnLogsMethod.call(deps.peers, node, { ...request, fnId: fnId ?? '' })
      : await callLogsMethod.call(deps.peers, node, { ...request, callId })
  const ownerId = callId === undefined ? fnId : head.fnId
  const received = decodeLines(body, olderSourceOf(deps, ownerId ?? ''))
  if (head.isCut === true && received[0] !== undefined) {
    const text = noticeText(`earlier lines of node ${node} omitted: too large to fetch`)
    received.unshift({ ...received[0], stream: 'stderr', text })
  }
  // An older node's numbers count lines, and say nothing of the time.
  let lastNumber = 0
  const all = received.filter(lineMatcher(query.filter)).map(line => {
    lastNumber = Math.max(lastNumber + 1, line.timeMs * numbersPerMs)
    return { ...line, number: lastNumber }
  })
  return {
    node,
    lastNumber,
    followAfter: head.lastNumber ?? lastNumber,
    // An older node does not say which app a call without output belongs to.
    isKnown: head.isKnown === true && query.filter.appIds === undefined,
    unfinished: [],
    async page({ range, isBackward }) {
      const lines = all.filter(({ number }) => number > range.after && number < range.before)
      return { lines: isBackward ? lines.reverse() : lines }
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
  const { filter, after, sinceMs } = request
  if (node === deps.nodeId) return yield* tail(deps.output, request, signal)
  const { fnId = '', callId } = filter
  // This fails if the node would ignore the filter.
  if (filtersByOrigin(filter)) await openPeer(deps, node, { filter, lines: 0 })
  const { body, matches } = await tailLogsMethod.open(deps.peers, node, request).then(
    response => ({ ...response, matches: () => true }),
    async cause => {
      if (!isUnknownMethod(cause) || fnId === '' || callId !== undefined) throw cause
      const response = await followLogsMethod.open(deps.peers, node, { fnId, after, sinceMs })
      return { ...response, matches: lineMatcher(filter) }
    },
  )
  const chunks = withStallTimeout(systemClock, body, stallMs, signal)
  for await (const lines of linesFrom(chunks, olderSourceOf(deps, fnId)))
    yield lines.filter(matches)
}

function olderSourceOf(deps: NodesDeps, fnId: string): LogSource {
  return deps.sourceOf(fnId) ?? sourceOf({ fnId })
}

export function isUnknownMethod(cause: unknown): boolean {
  return cause instanceof FndError && cause.code === 'peer-method-unknown'
}
