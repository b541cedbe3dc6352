/** Trial starts: runs code once with a function's settings, before the function is changed. */

import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import type { TryStart } from '../../exec/trial.ts'
import { holdConnection } from '../../http/server/request.ts'
import { hostAddresses } from '../../model/hosts.ts'
import type { FnInput } from '../../model/inputs.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import { type AdminDeps, stampFrom } from '../admin.ts'
import { checkInstanceFits } from '../limits/quota-check.ts'
import { defaultsFor, type EnvironmentDeps, fetchBundles } from '../objects/environment.ts'
import { jsonResponse } from '../objects/json.ts'
import { fnSchema } from '../objects/schemas.ts'
import { fnPatch, newApp, newFn } from '../objects/validate.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

export const trialSchema = t.Object(
  {
    took_ms: t.Number({ description: 'How long the start took.' }),
    is_app: t.Boolean({
      description: 'The code has its own routes, so its trigger should be a prefix: `/shop/*`.',
    }),
    status: t.Optional(t.Number({ description: "The status of a web service's response." })),
    runtime: t.Optional(t.String({ description: 'The runtime of a web service.' })),
    node: t.Optional(
      t.String({ description: 'After a 5xx on the embedded runtime: a version of Node to try.' }),
    ),
  },
  { description: 'A successful trial start.' },
)

const trialRoute = {
  body: fnSchema,
  query: t.Object({
    app: t.String({ description: 'Name of its app, which need not exist yet.' }),
    host: t.Optional(
      t.String({
        description:
          'The `Host` of the health check, if the deploy changes it. Commas separate several.',
      }),
    ),
  }),
  detail: {
    tags: ['Functions'],
    security,
    summary: 'Test that code starts, without deploying it',
    description:
      'Uses the config that the function would have. `fnd deploy` does this before it changes ' +
      'the function. A failure returns the error that callers would get; for a web ' +
      'service, its field `failure` has the cause and the output.',
    responses: responses({ 200: json('Trial', 'The code started') }, 400, 404, 502, 503, 504),
  },
}

const one = { after: '', limit: 1 }

export function trialsApi(deps: AdminDeps & EnvironmentDeps & { readonly tryStart: TryStart }) {
  const { state, tryStart } = deps
  return new Elysia().post(
    '/fnd/v1/trials',
    async ({ body, query, request }) => {
      // A web service can take longer to start than the connection's idle timeout.
      holdConnection(request)
      const hosts = query.host ? query.host.split(',') : undefined
      const hostError = hosts && hostAddresses(hosts)
      if (hostError)
        throw new FndError('invalid-field', { field: 'host', message: `host ${hostError}` })
      await fetchBundles(deps, [body])
      const stamp = stampFrom(deps)
      const name = query.app
      const [app = newApp({ name }, stamp)] = state.apps({ name }, one)
      const input: FnInput = { ...body, app_id: app.id }
      const [old] = state.fns({ appId: app.id, name: input.name ?? '' }, one)
      const fn =
        old === undefined
          ? newFn(input, stamp, defaultsFor(deps, input))
          : patchedFn(old, fnPatch(input, old))
      deps.guard.visitOf(request).checkImage(fn.image)
      checkInstanceFits(app, fn)
      const startedMs = deps.clock.monotonicMs()
      const { isApp, ...service } = await tryStart(app, fn, hosts)
      const tookMs = Math.round(deps.clock.monotonicMs() - startedMs)
      return jsonResponse({ took_ms: tookMs, is_app: isApp, ...service })
    },
    trialRoute,
  )
}
