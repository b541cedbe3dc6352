/** Sets, tests and removes the webhook. No response or error repeats its URL. */
import { FndError } from '../../base/errors.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import { holdConnection } from '../../http/server/request.ts'
import { webhookUrlOwner } from '../../model/warnings/webhook.ts'
import type { SecretBox } from '../../store/secrets.ts'
import type { Command } from '../../store/state/commands.ts'
import type { WebhookService } from '../../webhook/open.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

type WebhookApiDeps = Pick<AdminDeps, 'guard' | 'state' | 'clock'> & { readonly secrets: SecretBox }

const urlLengthMax = 4096

export function webhookApi(service: WebhookService, deps: WebhookApiDeps): RouteHandlers {
  const { guard, state, clock, secrets } = deps
  const propose = async (request: Request, command: Command): Promise<void> => {
    const outcome = await guard.adminRequestOf(request).propose(command)
    if (!outcome.ok) throw new FndError(outcome.code)
  }
  return {
    'GET /fnd/v1/webhook': async () => jsonResponse(await service.describe()),
    'PUT /fnd/v1/webhook': async ({ request, body: { url } }) => {
      checkUrl(url)
      const old = state.webhook()
      // A script that sets the same URL at each run must not cause the same messages again.
      const isSame = old !== undefined && secrets.open(old.sealed, webhookUrlOwner) === url
      const setMs = isSame ? old.setMs : clock.nowMs()
      const sealed = secrets.seal(url, webhookUrlOwner)
      await propose(request, { type: 'webhook.set', sealed, setMs })
      return jsonResponse(await service.describe())
    },
    'DELETE /fnd/v1/webhook': async ({ request }) => {
      await propose(request, { type: 'webhook.delete' })
      return new Response(null, { status: 204 })
    },
    'POST /fnd/v1/webhook/test': async ({ request }) => {
      holdConnection(request)
      const failure = (await service.test()) ?? null
      if (failure !== null) await guard.adminRequestOf(request).work?.failed()
      return jsonResponse({ delivered: failure === null, failure })
    },
  }
}

function checkUrl(url: string): void {
  if (url.length <= urlLengthMax && /^https?:\/\/\S+$/i.test(url) && URL.canParse(url)) return
  throw invalidField(
    'url',
    `must be an http:// or https:// URL of at most ${urlLengthMax} characters`,
  )
}
