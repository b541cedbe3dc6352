import type { PeerHandlers } from '../../cluster/link/types.ts'
import type { LogLine } from '../local/log-line.ts'
import { pageLinesMax } from '../local/search.ts'
import { encodeLines } from './lines.ts'
import { type Output, tail } from './local.ts'
import { logPageMethod, openLogsMethod, tailLogsMethod } from './methods.ts'

const keepalive = new TextEncoder().encode('\n')

export function logHandlers(output: Output): PeerHandlers {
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
    },
    uploads: {},
    downloads: tailLogsMethod.serve(request => ({
      head: {},
      body: encodeBatches(tail(output, request)),
    })),
  }
}

async function* encodeBatches(batches: AsyncIterable<readonly LogLine[]>) {
  for await (const lines of batches) yield lines.length === 0 ? keepalive : encodeLines(lines)
}
