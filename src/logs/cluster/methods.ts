/** The peer methods that read and follow output. The body of each response holds lines. */
import * as is from '../../base/shape.ts'
import { inHead, withBytes } from '../../cluster/link/formats.ts'
import { gatherTimeoutMs, PeerMethod } from '../../cluster/link/peer-method.ts'
import { PeerDownload } from '../../cluster/link/peer-stream.ts'
import type { LogFilter } from '../local/log-line.ts'

const isLogFilter = is.objectOf<LogFilter>({
  appIds: is.optional(is.array(is.text)),
  fnId: is.optional(is.text),
  callId: is.optional(is.text),
  sinceMs: is.optional(is.number),
  untilMs: is.optional(is.number),
  stream: is.optional(is.literal('stdout', 'stderr')),
  grep: is.optional(is.text),
  ignoresCase: is.optional(is.boolean),
  process: is.optional(is.text),
  version: is.optional(is.count),
})
/** Releases up to 0.6.0 do not send it. They would ignore a filter's process and version. */
const knowsOrigins = is.optional(is.boolean)
const isRange = is.object({ after: is.count, before: is.count })

export const openLogsMethod = new PeerMethod('logs.open', {
  request: inHead(is.object({ filter: isLogFilter })),
  response: withBytes(is.object({ lastNumber: is.count, isKnown: is.boolean, knowsOrigins })),
  timeoutMs: gatherTimeoutMs,
})

export const logPageMethod = new PeerMethod('logs.page', {
  request: inHead(
    is.object({ filter: isLogFilter, range: isRange, isBackward: is.boolean, linesMax: is.count }),
  ),
  response: withBytes(is.object({ rest: is.optional(isRange) })),
  // A page may wait for those of other searches, and for a slow disk.
  timeoutMs: 30_000,
})

export const tailLogsMethod = new PeerDownload('logs.tail', {
  request: is.object({ filter: isLogFilter, after: is.count, sinceMs: is.count }),
  response: is.unknown,
})

// Releases before 0.3.0 have only the methods below.

export const followLogsMethod = new PeerDownload('logs.follow', {
  request: is.object({ fnId: is.text, after: is.count, sinceMs: is.count }),
  response: is.unknown,
})

const olderResponse = withBytes(
  is.partial({ fnId: is.text, isKnown: is.boolean, isCut: is.boolean, lastNumber: is.count }),
)

export const fnLogsMethod = new PeerMethod('logs.fn', {
  request: inHead(is.object({ fnId: is.text, lines: is.count, bytes: is.count })),
  response: olderResponse,
  timeoutMs: gatherTimeoutMs,
})

export const callLogsMethod = new PeerMethod('logs.call', {
  request: inHead(is.object({ callId: is.text, bytes: is.count })),
  response: olderResponse,
  timeoutMs: gatherTimeoutMs,
})
