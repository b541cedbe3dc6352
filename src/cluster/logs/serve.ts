/** Peer handlers that serve stored output, and stream new output. */
import { FndError } from '../../base/errors.ts'
import type { LogLine } from '../../exec/logs/call-log.ts'
import type { CallOutput } from '../../exec/logs/output.ts'
import { countOf, fieldOf } from '../files/stream.ts'
import type { PeerHandlers } from '../link/types.ts'
import { encodeLines, encodeNewest } from './lines.ts'

export type Output = Pick<CallOutput, 'ofCall' | 'ofFn' | 'lastNumber' | 'follow'>

/** Limit of the missed lines that a reconnecting follower gets. */
const missedMax = 10_000
/** Keepalive interval, by which both ends notice a dead peer. */
export const logKeepaliveMs = 1000
const blank = encodeLines([])
const keepalive = new TextEncoder().encode('\n')

export interface LogCursor {
  readonly fnId: string
  /** Only lines with a higher number are sent. */
  readonly after: number
  /** Only lines from this time on are sent. */
  readonly sinceMs: number
}

export function logHandlers(output: Output): PeerHandlers {
  return {
    calls: {
      'logs.fn': async ({ head }) => {
        const lines = output.ofFn(idOf(head, 'fnId'), countOf(head, 'lines'))
        const { bytes, isCut } = encodeNewest(lines, countOf(head, 'bytes'))
        return { head: { isCut, lastNumber: output.lastNumber }, body: bytes }
      },
      'logs.call': async ({ head }) => {
        const lines = output.ofCall(idOf(head, 'callId'))
        if (lines === undefined) return { head: { isKnown: false } }
        const { bytes, isCut } = encodeNewest(lines, countOf(head, 'bytes'))
        const text = '----- earlier lines omitted: too large to fetch from another node -----'
        const notice = isCut ? encodeLines(noticeBefore(lines, text)) : blank
        const fnId = lines[0]?.fnId ?? ''
        return { head: { isKnown: true, fnId }, body: Buffer.concat([notice, bytes]) }
      },
    },
    uploads: {},
    downloads: {
      'logs.follow': async ({ head }) => {
        const since = { after: countOf(head, 'after'), sinceMs: countOf(head, 'sinceMs') }
        return { head: {}, body: streamLines(output, { fnId: idOf(head, 'fnId'), ...since }) }
      },
    },
  }
}

/** The newest stored lines that match, up to `missedMax`. */
export function linesSince(
  output: Output,
  { fnId, after, sinceMs }: LogCursor,
): readonly LogLine[] {
  const lines = output.ofFn(fnId, missedMax + 1, after).filter(line => line.timeMs >= sinceMs)
  if (lines.length <= missedMax) return lines
  const newest = lines.slice(1)
  return [...noticeBefore(newest, '----- earlier lines were dropped -----'), ...newest]
}

function noticeBefore([first]: readonly LogLine[], text: string): LogLine[] {
  return first === undefined ? [] : [{ ...first, stream: 'stderr', text }]
}

/** Missed lines, then new ones; blank lines are keepalives. */
async function* streamLines(output: Output, since: LogCursor): AsyncGenerator<Uint8Array> {
  let lines: readonly LogLine[] = []
  let wakeUp = Promise.withResolvers<void>()
  let taken = Promise.withResolvers<void>()
  const unsubscribe = output.follow(since.fnId, batch => {
    lines = batch
    taken = Promise.withResolvers()
    wakeUp.resolve()
    return taken.promise
  })
  const keepaliveTimer = setInterval(() => wakeUp.resolve(), logKeepaliveMs)
  try {
    yield Buffer.concat([encodeLines(linesSince(output, since)), keepalive])
    for (;;) {
      await wakeUp.promise
      wakeUp = Promise.withResolvers()
      const [batch, batchTaken] = [lines, taken]
      lines = []
      yield batch.length === 0 ? keepalive : encodeLines(batch)
      // Only after the batch is sent, so that a slow link fills the follower's bounded buffer.
      if (batch.length > 0) batchTaken.resolve()
    }
  } finally {
    clearInterval(keepaliveTimer)
    unsubscribe()
    taken.resolve()
  }
}

function idOf(head: unknown, field: string): string {
  const id = fieldOf(head, field)
  if (typeof id !== 'string') throw new FndError('invalid-field', { field })
  return id
}
