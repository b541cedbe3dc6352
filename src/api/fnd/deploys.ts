/** A function with its app and its address, made or changed as needed, in one change of the log. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../errors.ts'
import type { Outcome } from '../../store/state/applied.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import { patchedTrigger } from '../../store/state/kinds/triggers.ts'
import { contentOf, currentOf } from '../../store/state/kinds/versions.ts'
import { methodsOverlap } from '../../store/state/methods.ts'
import type { Annotations, App, Fn, Trigger } from '../../store/state/objects.ts'
import { digestSetting, hostSetting } from '../../store/state/settings.ts'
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
  newApp,
  newFn,
  newTrigger,
  triggerPatch,
} from '../objects/validate.ts'
import { type VersionParts, versionSchema, versionToWire } from './versions.ts'

export const percentSchema = t.Number({
  multipleOf: 1,
  minimum: 0,
  maximum: 100,
  description: 'The share of calls that a new version gets. Default 100: it becomes current.',
})

export const deployBody = wireObject(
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
    percent: t.Optional(percentSchema),
    is_app: t.Optional(
      t.Boolean({ description: 'The source is to end with `/*`: the code has its own routes.' }),
    ),
  },
  'A function by name, its app, and where it answers.',
)

export const deploySchema = t.Object(
  {
    app: t.Any(),
    fn: fnSchema,
    trigger: t.Nullable(triggerSchema),
    version: versionSchema,
    widened_from: t.Optional(
      t.String({ description: 'The exact source that became a prefix, for other versions too.' }),
    ),
  },
  { description: 'What there is now.' },
)

const deployRoute = {
  body: deployBody,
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
  readonly percent?: number
}

export type DeployParts = VersionParts & EnvironmentParts

interface Plan {
  readonly commands: readonly ObjectCommand[]
  readonly wanted: Fn
  readonly triggerId: string | undefined
  readonly formerSource?: string | undefined
}

const one = { after: '', limit: 1 }
const all = { after: '', limit: 2 ** 31 - 1 }

export function deploysApi(parts: DeployParts) {
  const { state } = parts
  return new Elysia().use(adminGuard(parts)).post(
    '/fnd/v1/deploys',
    async ({ body, request }) => {
      const { triggerId, ...plan } = await proposePlan(state, () => planOf(parts, body))
      const now = { fn: state.fn(plan.wanted.id), trigger: state.trigger(triggerId ?? ''), ...plan }
      return jsonResponse(deployedToWire(parts, request, now))
    },
    deployRoute,
  )
}

interface Deployed {
  readonly fn: Fn | undefined
  readonly trigger: Trigger | undefined
  /** The function as it was deployed, which may have become a version beside the current one. */
  readonly wanted: Fn | undefined
  /** The source of the trigger before the deploy. */
  readonly formerSource?: string | undefined
}

export function deployedToWire(
  parts: DeployParts,
  request: Request,
  { fn, trigger, wanted, formerSource }: Deployed,
) {
  const app = fn && parts.state.app(fn.appId)
  // Somebody may have deleted them just now.
  if (app === undefined || fn === undefined) throw new FndError('fn-not-found')
  const base = publicBase(parts.config, request)
  const versions = parts.state.versions(fn)
  const current = currentOf(versions)
  const content = contentOf(wanted ?? fn)
  const version = [current, ...versions].find(one => Bun.deepEquals(one.content, content))
  const isWidened = formerSource?.endsWith('/*') === false && trigger?.source.endsWith('/*')
  return {
    app: appToWire(app),
    fn: fnToWire(fn, base),
    trigger: trigger ? triggerToWire(trigger, { base, appName: app.name }) : null,
    version: versionToWire(parts, fn, version ?? current, base),
    ...(isWidened && versions.length > 1 ? { widened_from: formerSource } : {}),
  }
}

const triesMax = 5

/** Plans again after a conflict: another deploy may have made the same objects meanwhile. */
export async function proposePlan<P extends Pick<Plan, 'commands'>>(
  state: State,
  makePlan: () => P,
): Promise<P> {
  let before = ''
  for (let tries = 1; ; tries++) {
    const plan = makePlan()
    if (plan.commands.length === 0) return plan
    const outcome = await propose(state, plan.commands)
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
    if (commands.some(one => one.type === 'fn.deploy' && one.percent !== 100)) throw error
  }
  // A node of an older fnd is a member, which knows neither batches nor versions.
  let outcome: Outcome = { ok: true, object: null }
  for (const command of commands) {
    if (!outcome.ok) break
    outcome = await state.propose(
      command.type === 'fn.deploy' ? { ...command, type: 'fn.update' } : command,
    )
  }
  return outcome
}

function planOf(parts: DeployParts, input: DeployInput): Plan {
  const { state } = parts
  const [known] = state.apps({ name: input.app }, one)
  const app = known ?? newApp({ name: input.app }, stampFrom(parts))
  const [old] = known ? state.fns({ appId: app.id, name: input.name ?? '' }, one) : []
  const update = old && deployCommand(parts, old, input, input.percent)
  const wanted = old && update ? patchedFn(old, update.patch) : newDeployedFn(parts, app, input)
  checkFnStarts(parts, app, wanted)
  const commands: ObjectCommand[] = known ? [] : [{ type: 'app.create', app }]
  commands.push(update ?? { type: 'fn.create', fn: wanted })
  const trigger = input.has_trigger === true ? triggerCommand(parts, wanted, input) : undefined
  if (typeof trigger !== 'object') return { commands, wanted, triggerId: trigger }
  const triggerId = trigger.type === 'trigger.create' ? trigger.trigger.id : trigger.id
  const formerSource = state.trigger(triggerId)?.source
  return { commands: [...commands, trigger], wanted, triggerId, formerSource }
}

export function newDeployedFn(parts: AdminParts, app: App, input: FnInput): Fn {
  const annotations = Object.entries(input.annotations ?? {}).filter(([, value]) => value !== '')
  const whole = { ...input, app_id: app.id, annotations: Object.fromEntries(annotations) }
  return { ...newFn(whole, stampFrom(parts)), shape: app.shape }
}

export function deployCommand({ clock }: AdminParts, old: Fn, input: FnInput, percent = 100) {
  // `fnPatch` drops an unchanged digest when the image's name changes; a deploy means to keep it.
  const isPinned = Boolean(input.annotations?.[digestSetting])
  const patch = fnPatch(input, isPinned ? { ...old, image: input.image || old.image } : old)
  return { type: 'fn.deploy', id: old.id, atMs: clock.nowMs(), patch, percent } as const
}

type TriggerCommand = Extract<ObjectCommand, { type: 'trigger.create' | 'trigger.update' }>

/** The id of the trigger that is there, where nothing is to be changed. */
function triggerCommand(
  parts: DeployParts,
  fn: Pick<Fn, 'id' | 'name' | 'appId'>,
  { source: wanted, host, is_app: isApp = false }: DeployInput,
): TriggerCommand | string {
  const { state } = parts
  const existing = state.triggers({ appId: fn.appId, fnId: fn.id }, all)
  const given = wanted && covering(wanted, isApp)
  const annotations = host ? { annotations: { [hostSetting]: host } } : {}
  const same = existing.find(one => !given || addressOf(one.source) === addressOf(given))
  const old = same ?? existing.find(({ name }) => name === triggerNameOf(fn))
  const source = given || covering(old?.source ?? `/${fn.name}`, isApp)
  const isElsewhere = old === undefined || addressOf(old.source) !== addressOf(source)
  if (isElsewhere) checkFree(state, fn, source, old?.annotations)
  if (old === undefined) {
    const fields = { name: triggerNameOf(fn), app_id: fn.appId, fn_id: fn.id, type: 'http' }
    const trigger = newTrigger({ ...fields, source, ...annotations }, stampFrom(parts))
    checkAddress(state, trigger)
    return { type: 'trigger.create', trigger }
  }
  if (source === old.source && !host) return old.id
  const patch = triggerPatch({ ...annotations, source }, old)
  checkAddress(state, patchedTrigger(old, patch))
  return { type: 'trigger.update', id: old.id, atMs: parts.clock.nowMs(), patch }
}

/** The name of a function may hold signs that the name of a trigger may not. */
export function triggerNameOf({ name }: Pick<Fn, 'name'>): string {
  return name.replace(/[^\w-]/g, '-')
}

export function covering(source: string, isApp: boolean): string {
  return isApp && !source.endsWith('/*') ? `${source.replace(/\/$/, '')}/*` : source
}

/** `/api` and `/api/*` count as the same address. */
function addressOf(source: string): string {
  return source.replace(/\/\*?$/, '')
}

function checkFree(
  state: State,
  fn: Pick<Fn, 'id' | 'appId'>,
  source: string,
  annotations: Annotations = {},
): void {
  const address = addressOf(source)
  const takers = [address, `${address}/`, `${address}/*`].flatMap(one =>
    state.triggersAt(fn.appId, one),
  )
  if (takers.some(one => one.fnId !== fn.id && methodsOverlap(one.annotations, annotations))) {
    throw new FndError('trigger-source-exists', { field: 'source' })
  }
}
