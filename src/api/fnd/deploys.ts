/** A function with its app and its address, made or changed as needed, in one change of the log. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../errors.ts'
import type { ObjectCommand, Outcome } from '../../store/state/commands.ts'
import type { App, Fn, Trigger } from '../../store/state/objects.ts'
import { hostSetting } from '../../store/state/settings.ts'
import type { State } from '../../store/state/state.ts'
import { type AdminParts, adminGuard, publicBase, stampFrom } from '../admin.ts'
import { json, responses, adminSecurity as security } from '../detail.ts'
import { checkFnStarts, type EnvironmentParts } from '../objects/environment.ts'
import { appToWire, fnToWire, jsonResponse, triggerToWire } from '../objects/json.ts'
import { fnSchema, triggerSchema, wireObject } from '../objects/schemas.ts'
import {
  checkAddress,
  type FnInput,
  fnPatch,
  mergedTexts,
  newApp,
  newFn,
  newTrigger,
  triggerPatch,
} from '../objects/validate.ts'

const bodySchema = wireObject(
  {
    ...fnSchema.properties,
    app: t.String({ description: 'Name of the app, which is made if there is none.' }),
    has_trigger: t.Optional(
      t.Boolean({ description: 'It is to have an address; else its triggers stay as they are.' }),
    ),
    source: t.Optional(
      t.String({ description: "The trigger's; default: what it has, else the function's name." }),
    ),
    host: t.Optional(t.String({ description: 'Its `fnd.io/host`; default: what it has.' })),
    is_app: t.Optional(
      t.Boolean({ description: 'The source is to end with `/*`: the code has its own routes.' }),
    ),
  },
  'A function by name, its app, and where it answers.',
)

export const deploySchema = t.Object(
  { app: t.Any(), fn: fnSchema, trigger: t.Nullable(triggerSchema) },
  { description: 'What there is now.' },
)

const deployRoute = {
  body: bodySchema,
  detail: {
    tags: ['Functions'],
    security,
    summary: 'Deploy a function and its address',
    description: 'All of it in one change, or nothing: a taken address leaves all as it was.',
    responses: responses({ 200: json('Deploy', 'All as it is now') }, 400, 409, 413, 503),
  },
}

interface DeployInput extends FnInput {
  readonly app: string
  readonly has_trigger?: boolean
  readonly source?: string
  readonly host?: string
  readonly is_app?: boolean
}

type Parts = AdminParts & EnvironmentParts

interface Plan {
  readonly commands: readonly ObjectCommand[]
  readonly appId: string
  readonly fnId: string
  readonly triggerId: string | undefined
}

const one = { after: '', limit: 1 }
const all = { after: '', limit: 2 ** 31 - 1 }

export function deploysApi(parts: Parts) {
  const { state, config } = parts
  return new Elysia().use(adminGuard(parts)).post(
    '/fnd/v1/deploys',
    async ({ body, request }) => {
      const { appId, fnId, triggerId } = await carryOut(parts, body)
      const app = state.app(appId)
      const fn = state.fn(fnId)
      // Somebody may have deleted them just now.
      if (app === undefined || fn === undefined) throw new FndError('fn-not-found')
      const trigger = triggerId === undefined ? undefined : state.trigger(triggerId)
      const base = publicBase(config, request)
      return jsonResponse({
        app: appToWire(app),
        fn: fnToWire(fn, base),
        trigger: trigger ? triggerToWire(trigger, { base, appName: app.name }) : null,
      })
    },
    deployRoute,
  )
}

const triesMax = 5

/** Others deploy at the same time: what came to be meanwhile is changed, and not made again. */
async function carryOut(parts: Parts, input: DeployInput): Promise<Plan> {
  let before = ''
  for (let tries = 1; ; tries++) {
    const plan = planOf(parts, input)
    const outcome = await propose(parts.state, plan.commands)
    if (outcome.ok) return plan
    const kinds = plan.commands.map(command => command.type).join()
    if (kinds === before || tries === triesMax) throw new FndError(outcome.code)
    before = kinds
  }
}

async function propose(state: State, commands: readonly ObjectCommand[]): Promise<Outcome> {
  try {
    return await state.propose({ type: 'batch', commands })
  } catch (error) {
    if (!(error instanceof FndError) || error.code !== 'upgrade-pending') throw error
  }
  // While a node of an older version is there, which could not read a batch.
  let outcome: Outcome = { ok: true, object: null }
  for (const command of commands) if (outcome.ok) outcome = await state.propose(command)
  return outcome
}

function planOf(parts: Parts, input: DeployInput): Plan {
  const { state } = parts
  const [known] = state.apps({ name: input.app }, one)
  const app = known ?? newApp({ name: input.app }, stampFrom(parts))
  const [old] = known ? state.fns({ appId: app.id, name: input.name ?? '' }, one) : []
  const fn = fnCommand(parts, app, old, input)
  const fnId = fn.type === 'fn.create' ? fn.fn.id : fn.id
  const commands: ObjectCommand[] = [...(known ? [] : [{ type: 'app.create', app } as const]), fn]
  if (input.has_trigger !== true) return { commands, appId: app.id, fnId, triggerId: undefined }
  const name = old?.name ?? input.name ?? ''
  const trigger = triggerCommand(parts, { id: fnId, name, appId: app.id }, input)
  if (typeof trigger === 'string') return { commands, appId: app.id, fnId, triggerId: trigger }
  const triggerId = trigger.type === 'trigger.create' ? trigger.trigger.id : trigger.id
  return { commands: [...commands, trigger], appId: app.id, fnId, triggerId }
}

type FnCommand = Extract<ObjectCommand, { type: 'fn.create' | 'fn.update' }>

function fnCommand(parts: Parts, app: App, old: Fn | undefined, input: FnInput): FnCommand {
  if (old === undefined) {
    const annotations = Object.entries(input.annotations ?? {}).filter(([, value]) => value !== '')
    const whole = { ...input, app_id: app.id, annotations: Object.fromEntries(annotations) }
    const fn = newFn(whole, stampFrom(parts))
    checkFnStarts(parts, app, fn)
    return { type: 'fn.create', fn: { ...fn, shape: app.shape } }
  }
  const patch = fnPatch(input, old)
  const config = { ...old.config, ...patch.config }
  checkFnStarts(parts, app, { image: patch.image ?? old.image, config })
  return { type: 'fn.update', id: old.id, atMs: parts.clock.nowMs(), patch }
}

type TriggerCommand = Extract<ObjectCommand, { type: 'trigger.create' | 'trigger.update' }>

/** The id of the trigger that is there, where nothing is to be changed. */
function triggerCommand(
  parts: Parts,
  fn: Pick<Fn, 'id' | 'name' | 'appId'>,
  { source: wanted, host, is_app: isApp = false }: DeployInput,
): TriggerCommand | string {
  const { state } = parts
  const existing = state.triggers({ appId: fn.appId, fnId: fn.id }, all)
  const given = wanted && covering(wanted, isApp)
  const annotations = host ? { annotations: { [hostSetting]: host } } : {}
  const same = existing.find(one => !given || addressOf(one.source) === addressOf(given))
  const old = same ?? existing.find(({ name }) => name === fn.name)
  const source = given || covering(old?.source ?? `/${fn.name}`, isApp)
  const isElsewhere = old === undefined || addressOf(old.source) !== addressOf(source)
  if (isElsewhere) checkFree(state, fn, source)
  if (old === undefined) {
    const fields = { name: fn.name, app_id: fn.appId, fn_id: fn.id, type: 'http' }
    const trigger = newTrigger({ ...fields, source, ...annotations }, stampFrom(parts))
    checkAddress(state, trigger)
    return { type: 'trigger.create', trigger }
  }
  if (source === old.source && !host) return old.id
  const patch = triggerPatch({ ...annotations, source }, old)
  checkAddress(state, changed(old, patch))
  return { type: 'trigger.update', id: old.id, atMs: parts.clock.nowMs(), patch }
}

function changed(old: Trigger, patch: Partial<Trigger>): Trigger {
  return { ...old, ...patch, annotations: mergedTexts(old.annotations, patch.annotations) }
}

function covering(source: string, isApp: boolean): string {
  return isApp && !source.endsWith('/*') ? `${source.replace(/\/$/, '')}/*` : source
}

/** Whether an address goes on below is no difference to who types it. */
function addressOf(source: string): string {
  return source.replace(/\/\*?$/, '')
}

function checkFree(state: State, fn: Pick<Fn, 'id' | 'appId'>, source: string): void {
  const address = addressOf(source)
  const takers = [address, `${address}/`, `${address}/*`].map(one =>
    state.triggerBySource(fn.appId, one),
  )
  if (takers.some(one => one !== undefined && one.fnId !== fn.id)) {
    throw new FndError('trigger-source-exists', { field: 'source' })
  }
}
