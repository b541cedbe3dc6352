/** Shows what a queued call received and returned, and runs it again with another body. */
import { FndError } from '../../base/errors.ts'
import { type BodyLimits, incomingBody } from '../../gateway/call-handler.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import { IncomingHead } from '../../gateway/request-headers.ts'
import { bodyChunks } from '../../http/read-body.ts'
import type { CallView, QueuedCalls } from '../../queue/calls.ts'
import { withBodyLength } from '../../queue/envelope.ts'
import type { Intake } from '../../queue/intake.ts'
import { isFinished } from '../../store/queue/rows.ts'
import type { WirePreview } from '../../wire/calls.ts'
import type { RouteHandlers } from '../handlers.ts'
import { bodyToWire } from '../inspection/message.ts'
import { jsonResponse } from '../objects/json.ts'
import { type CallsApiDeps, mustRoute, redriveTarget } from './routes.ts'

export interface InputApiDeps extends CallsApiDeps {
  readonly intake: Pick<Intake, 'submitAudited'>
  readonly limits: BodyLimits
}

export function inputApi(deps: InputApiDeps): RouteHandlers {
  const { calls, intake, acceptor, guard } = deps
  return {
    'GET /fnd/v1/calls/:call_id/preview': async ({ params }) =>
      jsonResponse(await previewOf(calls, await calls.get(params.call_id))),
    'POST /fnd/v1/calls/:call_id/replay': async ({ params, query, request }) => {
      const view = await calls.get(params.call_id)
      if (!isFinished(view.row)) throw new FndError('call-not-ended')
      if (view.url !== undefined) throw invalidField('body', 'of a delivery cannot be replaced')
      const { fn } = mustRoute(deps, redriveTarget(deps, view, query.to))
      const head = new IncomingHead(request.headers)
      const body = (await incomingBody(request, head, deps.limits)).body ?? new Uint8Array()
      const { lines, ...instructions } = calls.envelopeOf(view)
      const submission = {
        fn,
        lines: withBodyLength(lines, head.length),
        body: body instanceof Uint8Array ? body : bodyChunks({ body }),
        options: { orderDigest: view.row.orderKey },
        instructions,
      }
      const audit = guard
        .adminRequestOf(request)
        .audit({ summary: `call ${view.id} with a new input` })
      return acceptor.respond(request, await intake.submitAudited(submission, audit))
    },
  }
}

/** Like the route for the request's body, it leaves out the caller's other headers. */
async function previewOf(calls: QueuedCalls, view: CallView): Promise<WirePreview> {
  const request = await calls.request(view)
  const header = (name: string) => request.headers.find(([own]) => own === name)?.[1] ?? null
  const response = await calls.response(view, 'reader').catch(error => {
    const isAbsent = ['call-not-ended', 'call-without-response'].includes(error?.code)
    if (!isAbsent) throw error
  })
  return {
    request: {
      method: header('fn-http-method'),
      url: header('fn-http-request-url'),
      content_type: header('content-type'),
      ...(await bodyToWire(request.body)),
    },
    response: response
      ? {
          status: view.row.attempts.at(-1)?.status ?? 200,
          headers: response.headers,
          ...(await bodyToWire(response.body)),
        }
      : null,
  }
}
