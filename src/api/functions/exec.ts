/**
 * The routes of `fnd exec`. Output is one streamed response, and input is a series of requests to
 * any node, because proxies do not pass on a request body and a response at the same time.
 */
import { FndError } from '../../base/errors.ts'
import { holdConnection, markEndless } from '../../http/server/request.ts'
import { idFrom } from '../../http/url.ts'
import type { OneOffs } from '../../processes/one-off/open.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonLinesHeaders, jsonResponse } from '../objects/json.ts'

export function execApi(oneOffs: OneOffs, guard: AdminDeps['guard']): RouteHandlers {
  return {
    'POST /fnd/v1/fns/:fn_id/exec': async ({ params, body: { command, terminal }, request }) => {
      refuseBrowser(request)
      const fnId = idFrom(params.fn_id)
      await guard.adminRequestOf(request).record({ summary: summaryOf(command) })
      holdConnection(request)
      markEndless(request)
      const events = await oneOffs.start({ fnId, command, ...(terminal && { terminal }) })
      return new Response(events, { headers: jsonLinesHeaders })
    },
    'POST /fnd/v1/fns/:fn_id/exec/:exec_id/input': async ({ params, body, request }) => {
      refuseBrowser(request)
      const offset = await oneOffs.send(idFrom(params.fn_id), String(params.exec_id), body)
      return jsonResponse({ offset })
    },
  }
}

/** Without authentication, a function's page has an origin that the admin API accepts. */
function refuseBrowser({ headers }: Request): void {
  if (!headers.has('origin')) return
  throw new FndError('origin-forbidden', { message: 'Web pages may not run commands' })
}

/** Names only the program, because arguments and `NAME=value` may hold secrets. */
function summaryOf(command: readonly string[]): string {
  const line = command.join(' ')
  const program = /^[\w./-]{1,100}(?= |$)/.exec(line)?.[0] ?? 'a command'
  return line === program ? program : `${program} (arguments not recorded)`
}
