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
/** Always true. Nodes of 0.9.0 need it before they filter by process or version. */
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
