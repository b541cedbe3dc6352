/** Code is started once, as the function that it is to be, before there is such a function. */
import { Elysia, t } from 'elysia'
import type { Trial } from '../../exec/trial.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import type { App, Fn } from '../../store/state/objects.ts'
import { type AdminParts, adminGuard, stampFrom } from '../admin.ts'
import { json, responses, adminSecurity as security } from '../detail.ts'
import { jsonResponse } from '../objects/json.ts'
import { fnSchema } from '../objects/schemas.ts'
import { type FnInput, fnPatch, newApp, newFn } from '../objects/validate.ts'

/** Rejects with `FndError` when the code does not start. */
export type TryStart = (app: App, fn: Fn) => Promise<Trial>

export const trialSchema = t.Object(
  {
    took_ms: t.Number({ description: 'How long the start took.' }),
    is_app: t.Boolean({
      description: 'It has routes of its own, so its address should be a prefix: `/shop/*`.',
    }),
  },
  { description: 'A start that went well.' },
)

const trialRoute = {
  body: fnSchema,
  query: t.Object({
    app: t.String({ description: 'Name of its app, which need not exist yet.' }),
  }),
  detail: {
    tags: ['Functions'],
    security,
    summary: 'Start code once, and change nothing',
    description:
      'With the config that the function would have. `fnd deploy` does so before it changes the ' +
      'function. Answers the error that its callers would get.',
    responses: responses({ 200: json('Trial', 'It starts') }, 400, 404, 502, 503, 504),
  },
}

const one = { after: '', limit: 1 }

export function trialsApi(parts: AdminParts & { readonly tryStart: TryStart }) {
  const { state, tryStart } = parts
  return new Elysia().use(adminGuard(parts)).post(
    '/fnd/v1/trials',
    async ({ body, query }) => {
      const stamp = stampFrom(parts)
      const name = query.app
      const [app = newApp({ name }, stamp)] = state.apps({ name }, one)
      const input: FnInput = { ...body, app_id: app.id }
      const [old] = state.fns({ appId: app.id, name: input.name ?? '' }, one)
      const fn = old === undefined ? newFn(input, stamp) : patchedFn(old, fnPatch(input, old))
      const startedMs = parts.clock.monotonicMs()
      const { isApp } = await tryStart(app, fn)
      const tookMs = Math.round(parts.clock.monotonicMs() - startedMs)
      return jsonResponse({ took_ms: tookMs, is_app: isApp })
    },
    trialRoute,
  )
}
