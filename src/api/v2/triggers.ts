import { FndError } from '../../base/errors.ts'
import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { decodePath, idFrom } from '../../http/url.ts'
import type { TriggerInput } from '../../model/inputs.ts'
import type { Trigger } from '../../model/objects.ts'
import type { Page } from '../../store/state/rows.ts'
import type { Reads } from '../../store/state/state.ts'
import type { WireTrigger } from '../../wire/objects.ts'
import {
  type AdminDeps,
  deletedResponse,
  publicBase,
  stampFrom,
  triggerOf,
  type WithAdminRequest,
  withAdminRequest,
} from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, triggerToWire } from '../objects/json.ts'
import { listBody, listQuery, pageFrom } from '../objects/page.ts'
import {
  checkAddress,
  checkSameId,
  mergedTexts,
  newTrigger,
  triggerPatch,
} from '../objects/validate.ts'

type TriggerFilter = Parameters<Reads['triggers']>[0]

/**
 * Triggers of different functions may share a name, and the cursor is a name. A page that stopped
 * between two of them would skip the rest, so it is extended past the limit to include them all.
 */
function wholePage(state: Reads, filter: TriggerFilter, page: Page): readonly Trigger[] {
  const triggers = state.triggers(filter, page)
  const last = triggers.at(-1)
  if (last === undefined || triggers.length < page.limit) return triggers
  const all = { after: '', limit: 2 ** 31 - 1 }
  const sameName = state.triggers({ ...filter, name: last.name }, all)
  return [...triggers, ...sameName.filter(({ id }) => id > last.id)]
}

type Deps = AdminDeps & { readonly readBarrier: ReadBarrier }

async function create(deps: WithAdminRequest<Deps>, input: TriggerInput): Promise<Trigger> {
  const trigger = newTrigger(input, stampFrom(deps))
  // Applying the change does not check host names and patterns again.
  await deps.readBarrier.linearize()
  checkAddress(deps, trigger)
  return triggerOf(await deps.adminRequest.propose({ type: 'trigger.create', trigger }))
}

async function update(
  deps: WithAdminRequest<Deps>,
  id: string,
  input: TriggerInput,
): Promise<Trigger> {
  if (input.source || input.annotations) await deps.readBarrier.linearize()
  const old = mustFind(deps.state, id)
  const patch = triggerPatch(input, old)
  const annotations = mergedTexts(old.annotations, patch.annotations)
  checkAddress(deps, { ...old, ...patch, annotations })
  const atMs = deps.clock.nowMs()
  return triggerOf(await deps.adminRequest.propose({ type: 'trigger.update', id, atMs, patch }))
}

function filterOf({ fn_id: fnId, name }: Readonly<Record<string, string>>) {
  return { ...(fnId ? { fnId } : {}), ...(name ? { name } : {}) }
}

function mustFind(state: Reads, id: string): Trigger {
  const trigger = state.trigger(id)
  if (trigger === undefined) throw new FndError('trigger-not-found')
  return trigger
}

export function triggersApi(deps: Deps): RouteHandlers {
  const { state } = deps

  const toWireWithUrl = (trigger: Trigger, request: Request): WireTrigger => {
    const app = state.app(trigger.appId)
    // The app and its triggers may have been deleted since the create was applied.
    if (app === undefined) return triggerToWire(trigger, undefined)
    const base = publicBase(deps.config, request)
    return triggerToWire(trigger, { base, appName: app.name })
  }

  return {
    'GET /v2/triggers': ({ request }) => {
      const query = listQuery(request)
      if (!query.app_id) throw new FndError('trigger-app-id-missing', { field: 'app_id' })
      const page = pageFrom(query)
      const triggers = wholePage(state, { appId: query.app_id, ...filterOf(query) }, page)
      return jsonResponse(listBody(triggers, page, trigger => toWireWithUrl(trigger, request)))
    },
    'POST /v2/triggers': async ({ body, request }) => {
      const trigger = await create(withAdminRequest(deps, request), body)
      return jsonResponse(toWireWithUrl(trigger, request))
    },
    'GET /v2/triggers/:trigger_id': ({ params, request }) =>
      jsonResponse(toWireWithUrl(mustFind(state, idFrom(params.trigger_id)), request)),
    'PUT /v2/triggers/:trigger_id': async ({ params, body, request }) => {
      const id = idFrom(params.trigger_id)
      checkSameId(body, id, 'trigger')
      const trigger = await update(withAdminRequest(deps, request), id, body)
      return jsonResponse(triggerToWire(trigger, undefined))
    },
    'DELETE /v2/triggers/:trigger_id': async ({ params, request }) => {
      const { id } = mustFind(state, idFrom(params.trigger_id))
      return deletedResponse(
        await deps.guard.adminRequestOf(request).propose({ type: 'trigger.delete', id }),
      )
    },
    'GET /v2/runner/apps/:app_id/triggerBySource/:type/*': ({ params }) => {
      const source = typeof params['*'] === 'string' ? decodePath(params['*']) : ''
      const isHttp = params.type === 'http'
      const [trigger] = isHttp ? state.triggersAt(idFrom(params.app_id), source) : []
      if (trigger === undefined) throw new FndError('trigger-not-found')
      return jsonResponse(triggerToWire(trigger, undefined))
    },
  }
}
