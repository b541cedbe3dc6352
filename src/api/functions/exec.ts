/**
 * The routes of `fnd exec` and `fnd enter`. Output is one streamed response, and input is a series
 * of requests to any node, because proxies do not pass on a request body and a response at the same
 * time.
 */
import { FndError } from '../../base/errors.ts'
import { holdConnection, markEndless } from '../../http/server/request.ts'
import { idFrom } from '../../http/url.ts'
import type { OneOffs } from '../../processes/one-off/open.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonLinesHeaders, jsonResponse } from '../objects/json.ts'

export function execApi(oneOffs: OneOffs, guard: AdminDeps['guard']): RouteHandlers {
  const respond = async (
    request: Request,
    summary: string,
    start: () => Promise<ReadableStream<Uint8Array>>,
  ): Promise<Response> => {
    refuseBrowser(request)
    return await guard.adminRequestOf(request).runRecorded({ summary }, async () => {
      holdConnection(request)
      markEndless(request)
      return new Response(await start(), { headers: jsonLinesHeaders })
    })
  }
  return {
    'POST /fnd/v1/fns/:fn_id/exec': ({ params, body: { command, terminal }, request }) => {
      const fnId = idFrom(params.fn_id)
      const start = () => oneOffs.start({ fnId, command, ...(terminal && { terminal }) })
      return respond(request, summaryOf(command), start)
    },
    'POST /fnd/v1/fns/:fn_id/enter': ({ params, body, request }) => {
      const fnId = idFrom(params.fn_id)
      const { command = [], user, workdir, terminal } = body
      const what = command.length === 0 ? 'a shell' : summaryOf(command)
      const summary = `${what} in the running container${user ? `, as ${user}` : ''}`
      const given = {
        fnId,
        command,
        ...(user && { user }),
        ...(workdir && { workdir }),
        ...(terminal && { terminal }),
      }
      return respond(request, summary, () => oneOffs.enter(given))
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
