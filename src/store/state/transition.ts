/**
 * Predicts what a command does to apps and their functions, without applying it. A step that
 * would be a conflict changes nothing. Most commands need no rows, and damaged ones cannot be
 * read, so whatever is not in the route table is read on demand.
 */
import type { App, Fn } from '../../model/objects.ts'
import { type Command, stepsIn } from './commands.ts'
import { patchedApp } from './kinds/apps.ts'
import { patchedFn } from './kinds/fns.ts'
import { startSettingsOf } from './kinds/versions/start-settings.ts'
import { asVersion, changesBetween, contentOf } from './kinds/versions/versions.ts'
import type { RouteTable } from './routing/routes.ts'
import type { FnRoute, Reads } from './state.ts'

export interface Stored {
  readonly routes: Pick<RouteTable, 'fnById' | 'fnsOfApp'>
  readonly state: Pick<Reads, 'app' | 'versions' | 'splitFns' | 'secrets' | 'redisApp'>
}

export interface FnState extends FnRoute {
  /** The version that the command asks for. It is `fn`, unless it is deployed beside that. */
  readonly wanted: Fn
  /** The other versions that get calls, and one that the command deploys without a share. */
  canaries(): readonly Fn[]
}

export interface AppState {
  readonly app: App
  readonly fns: ReadonlyMap<string, FnState>
  hasRedis(): boolean
  /** The encrypted values by name. `fnId` is `''` for those of the app. */
  secretsOf(fnId: string): ReadonlyMap<string, string>
}

export interface Change<T> {
  /** Undefined if the command creates it. */
  readonly before: T | undefined
  /** Undefined if the command deletes it. */
  readonly after: T | undefined
  /** The steps that reach it. Only they show a request that leaves no state, such as a retry. */
  readonly steps: readonly Command[]
}

export type FnChange = Change<FnState>

export interface Transition extends Change<AppState> {
  /** The functions that a step reaches, by itself or through their app. */
  readonly fns: readonly FnChange[]
  /** The command changes triggers too, so the stored ones do not describe its result. */
  readonly changesTriggers: boolean
}

/** There is one for each app that the command concerns. */
export function transitionsOf(stored: Stored, command: Command): Transition[] {
  const targets = stepsIn(command).flatMap(step => {
    const target = targetOf(stored, step)
    return target === undefined ? [] : { ...target, step }
  })
  const changesTriggers = stepsIn(command).some(({ type }) => type.startsWith('trigger.'))
  return Array.from(
    Map.groupBy(targets, ({ appId }) => appId),
    ([appId, own]) => {
      const steps = own.map(({ step }) => step)
      const before = readApp(stored, appId)
      const copy = before && { ...before, fns: new Map(before.fns) }
      const after = steps.reduce((state, step) => appAfter(stored, state, step), copy)
      const ids = new Set(own.flatMap(({ fnId }) => fnId || [...(before?.fns.keys() ?? [])]))
      const stepsByFn = new Map(Array.from(ids, id => [id, [] as Command[]]))
      for (const { fnId, step } of own)
        for (const id of fnId === '' ? ids : [fnId]) stepsByFn.get(id)?.push(step)
      const fns = Array.from(stepsByFn, ([id, steps]) => ({
        before: before?.fns.get(id),
        after: after?.fns.get(id),
        steps,
      }))
      return { before, after, steps, fns, changesTriggers }
    },
  )
}

/** `fnId` is `''` for a step that concerns the whole app. */
function targetOf({ routes }: Stored, step: Command): { appId: string; fnId: string } | undefined {
  if (step.type === 'app.create') return { appId: step.app.id, fnId: '' }
  if (step.type === 'fn.create') return { appId: step.fn.appId, fnId: step.fn.id }
  if (step.type === 'secrets.update') return { appId: step.appId, fnId: step.fnId }
  if (/^redis\.(?!flush)/.test(step.type) && 'appId' in step) return { appId: step.appId, fnId: '' }
  const id = 'id' in step ? String(step.id) : ''
  if (step.type.startsWith('app.')) return { appId: id, fnId: '' }
  const route = step.type.startsWith('fn.') ? routes.fnById(id) : undefined
  return route && { appId: route.app.id, fnId: id }
}

export function readApp({ routes, state }: Stored, appId: string): AppState | undefined {
  const app = state.app(appId)
  if (app === undefined) return undefined
  let split: ReadonlySet<string> | undefined
  const isSplit = (fnId: string): boolean => {
    split ??= new Set(state.splitFns())
    return split.has(fnId)
  }
  const fns = routes.fnsOfApp(appId).map((route): [string, FnState] => {
    const { fn } = route
    const canaries = () =>
      (isSplit(fn.id) ? state.versions(fn) : [])
        .filter(one => !one.isCurrent && one.percent > 0)
        .map(one => asVersion(fn, one))
    return [fn.id, { ...route, wanted: fn, canaries }]
  })
  return {
    app,
    fns: new Map(fns),
    hasRedis: () => state.redisApp(appId) !== undefined,
    secretsOf: fnId => new Map(state.secrets({ appId, fnId }).map(one => [one.name, one.sealed])),
  }
}

/** The steps change `fns` in place, because a copy for each of thousands would take seconds. */
interface DraftState extends AppState {
  readonly fns: Map<string, FnState>
}

function appAfter(
  stored: Stored,
  old: DraftState | undefined,
  step: Command,
): DraftState | undefined {
  if (step.type === 'app.create')
    return { app: step.app, fns: new Map(), hasRedis: () => false, secretsOf: () => new Map() }
  if (old === undefined || step.type === 'app.delete') return undefined
  const { fns } = old
  switch (step.type) {
    case 'app.update': {
      const app = patchedApp(old.app, step.patch)
      for (const [id, one] of fns) fns.set(id, { ...one, app })
      return { ...old, app }
    }
    case 'redis.enable':
    case 'redis.disable':
    case 'redis.suspend':
      return { ...old, hasRedis: () => step.type === 'redis.enable' }
    case 'secrets.update': {
      const kept = [...old.secretsOf(step.fnId)].filter(([name]) => !step.unset.includes(name))
      const secrets = new Map([...kept, ...Object.entries(step.set)])
      return { ...old, secretsOf: fnId => (fnId === step.fnId ? secrets : old.secretsOf(fnId)) }
    }
    case 'fn.create':
      fns.set(step.fn.id, { app: old.app, ...running(step.fn) })
      break
    case 'fn.delete':
      fns.delete(step.id)
      break
    case 'fn.update':
    case 'fn.deploy':
    case 'fn.traffic': {
      const one = fns.get(step.id)
      if (one !== undefined) fns.set(step.id, { ...one, ...versionsAfter(stored, one, step) })
    }
  }
  return old
}

type Versions = Pick<FnState, 'fn' | 'wanted' | 'canaries'>
type VersionStep = Extract<Command, { type: 'fn.update' | 'fn.deploy' | 'fn.traffic' }>

function running(fn: Fn, canaries: Versions['canaries'] = () => []): Versions {
  return { fn, wanted: fn, canaries }
}

function versionsAfter({ state }: Stored, { fn, canaries }: Versions, step: VersionStep): Versions {
  if (step.type === 'fn.traffic') {
    const shareOf = (number: number) => step.shares.find(one => one.version === number)?.percent
    const others = state.versions(fn).filter(one => !one.isCurrent && shareOf(one.number))
    const whole = others.find(one => shareOf(one.number) === 100)
    if (whole !== undefined) return running(asVersion(fn, whole))
    return running(fn, () => others.map(one => asVersion(fn, one)))
  }
  const wanted = patchedFn(fn, step.patch)
  if (Bun.deepEquals(contentOf(wanted), contentOf(fn))) return running(wanted, canaries)
  // An update reaches the versions that are being rolled out too.
  if (step.type === 'fn.update' && wanted.image === fn.image)
    return running(wanted, () => canaries().map(one => patchedFn(one, changesBetween(fn, wanted))))
  const { percent = 100 } = step.type === 'fn.deploy' ? step : {}
  if (percent === 100) return running(wanted)
  const all = () => [...(percent === 0 ? canaries() : []), wanted]
  const current = { content: contentOf(fn), startSettings: startSettingsOf(fn) }
  return { fn: asVersion(wanted, current), wanted, canaries: all }
}
