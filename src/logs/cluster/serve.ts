/** Peer handlers that serve stored output, and stream new output. */
import { noBytes } from '../../cluster/link/formats.ts'
import type { PeerHandlers } from '../../cluster/link/types.ts'
import { type LogFilter, type LogLine, noticeText } from '../local/log-line.ts'
import { pageLinesMax } from '../local/search.ts'
import { encodeLines, encodeNewest } from './lines.ts'
import { type Output, pagesOf, type TailStart, tail } from './local.ts'
import {
  callLogsMethod,
  fnLogsMethod,
  followLogsMethod,
  logPageMethod,
  openLogsMethod,
  tailLogsMethod,
} from './methods.ts'

const keepalive = new TextEncoder().encode('\n')
/** No line is encoded in fewer bytes besides its text. */
const encodedBytesMin = 32

export function logHandlers(output: Output): PeerHandlers {
  const follow = (filter: LogFilter, { after, sinceMs }: TailStart) => ({
    head: {},
    body: encodeBatches(tail(output, { filter, after, sinceMs })),
  })
  return {
    calls: {
      ...openLogsMethod.serve(({ filter }) => {
        const unfinished = output.unfinished(filter)
        return {
          head: {
            lastNumber: output.store.mark(),
            isKnown: unfinished !== undefined,
            knowsOrigins: true,
          },
          body: encodeLines(unfinished ?? []),
        }
      }),
      ...logPageMethod.serve(async request => {
        const linesMax = Math.min(request.linesMax, pageLinesMax)
        const { lines, rest } = await output.store.page({ ...request, linesMax })
        return { head: { rest }, body: encodeLines(lines) }
      }),
      ...callsOfOlderNodes(output),
    },
    uploads: {},
    downloads: {
      ...tailLogsMethod.serve(request => follow(request.filter, request)),
      ...followLogsMethod.serve(request => follow({ fnId: request.fnId }, request)),
    },
  }
}

function callsOfOlderNodes(output: Output): PeerHandlers['calls'] {
  return {
    ...fnLogsMethod.serve(async ({ fnId, lines: count, bytes: bytesMax }) => {
      const { lines, lastNumber } = await newest(output, { fnId }, count, bytesMax)
      const { bytes, isCut } = encodeNewest(lines, bytesMax)
      return { head: { isCut, lastNumber }, body: bytes }
    }),
    ...callLogsMethod.serve(async ({ callId, bytes: bytesMax }) => {
      const filter = { callId }
      const unfinished = output.unfinished(filter)
      const stored = await newest(output, filter, Infinity, bytesMax)
      const lines = [...stored.lines, ...(unfinished ?? [])]
      const [first] = lines
      if (first === undefined) {
        const head = unfinished === undefined ? { isKnown: false } : { isKnown: true, fnId: '' }
        return { head, body: noBytes }
      }
      const { bytes, isCut } = encodeNewest(lines, bytesMax)
      const text = noticeText('earlier lines omitted: too large to fetch from another node')
      const notice = encodeLines(isCut ? [{ ...first, stream: 'stderr', text }] : [])
      return { head: { isKnown: true, fnId: first.fnId }, body: Buffer.concat([notice, bytes]) }
    }),
  }
}

/** The newest `count` lines, oldest first; fewer if they exceed `bytesMax` already. */
async function newest(output: Output, filter: LogFilter, count: number, bytesMax: number) {
  const lastNumber = output.store.mark()
  const range = { after: 0, before: lastNumber + 1 }
  const linesMax = Math.min(count, pageLinesMax)
  const lines: LogLine[] = []
  let bytes = 0
  for await (const page of pagesOf(output, { filter, range, isBackward: true, linesMax })) {
    lines.push(...page)
    for (const { text } of page) bytes += text.length + encodedBytesMin
    if (lines.length >= count || bytes > bytesMax) break
  }
  return { lines: lines.slice(0, count).reverse(), lastNumber }
}

async function* encodeBatches(batches: AsyncIterable<readonly LogLine[]>) {
  for await (const lines of batches) yield lines.length === 0 ? keepalive : encodeLines(lines)
}
