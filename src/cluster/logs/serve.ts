/** Peer handlers that serve stored output, and stream new output. */
import { FndError } from '../../errors.ts'
import type { LogLine } from '../../exec/output/call-log.ts'
import type { CallOutput } from '../../exec/output/output.ts'
import { countOf, fieldOf } from '../bundles/stream.ts'
import type { PeerHandlers } from '../link/types.ts'
import { encodeLines, encodeNewest } from './lines.ts'

export type Output = Pick<CallOutput, 'ofCall' | 'ofFn' | 'lastNumber' | 'follow'>

/** Limit of the missed lines that a reconnecting follower gets. */
const missedMax = 10_000
/** Keepalive interval, by which both ends notice a dead peer. */
export const beatMs = 1000
const blank = encodeLines([])
const beat = new TextEncoder().encode('\n')

export interface Since {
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
        const text = '----- there is more before this than another node can be asked for -----'
        const notice = isCut ? encodeLines(noticeBefore(lines, text)) : blank
        const fnId = lines[0]?.fnId ?? ''
        return { head: { isKnown: true, fnId }, body: Buffer.concat([notice, bytes]) }
      },
    },
    uploads: {},
    downloads: {
      'logs.follow': async ({ head }) => {
        const since = { after: countOf(head, 'after'), sinceMs: countOf(head, 'sinceMs') }
        return { head: {}, body: followed(output, { fnId: idOf(head, 'fnId'), ...since }) }
      },
    },
  }
}

/** The newest stored lines that match, up to `missedMax`. */
export function linesSince(output: Output, { fnId, after, sinceMs }: Since): readonly LogLine[] {
  const lines = output.ofFn(fnId, missedMax + 1, after).filter(line => line.timeMs >= sinceMs)
  if (lines.length <= missedMax) return lines
  const newest = lines.slice(1)
  return [...noticeBefore(newest, '----- earlier lines were dropped -----'), ...newest]
}

function noticeBefore([first]: readonly LogLine[], text: string): LogLine[] {
  return first === undefined ? [] : [{ ...first, stream: 'stderr', text }]
}

/** Missed lines, then new ones; blank lines are keepalives. */
async function* followed(output: Output, since: Since): AsyncGenerator<Uint8Array> {
  let lines: readonly LogLine[] = []
  let news = Promise.withResolvers<void>()
  let taken = Promise.withResolvers<void>()
  const end = output.follow(since.fnId, batch => {
    lines = batch
    taken = Promise.withResolvers()
    news.resolve()
    return taken.promise
  })
  const beating = setInterval(() => news.resolve(), beatMs)
  try {
    yield Buffer.concat([encodeLines(linesSince(output, since)), beat])
    for (;;) {
      await news.promise
      news = Promise.withResolvers()
      const [batch, batchTaken] = [lines, taken]
      lines = []
      yield batch.length === 0 ? beat : encodeLines(batch)
      // Only after the batch is sent, so that a slow link fills the follower's bounded buffer.
      if (batch.length > 0) batchTaken.resolve()
    }
  } finally {
    clearInterval(beating)
    end()
    taken.resolve()
  }
}

function idOf(head: unknown, field: string): string {
  const id = fieldOf(head, field)
  if (typeof id !== 'string') throw new FndError('invalid-field', { field })
  return id
}
