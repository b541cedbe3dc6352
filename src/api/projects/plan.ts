/** Computes the commands that make an app match its project, and a readable list of them. */

import { type ErrorCode, FndError } from '../../base/errors.ts'
import type { Trial } from '../../exec/instances/trial.ts'
import { closuresOf } from '../../model/deploys/renames.ts'
import { runsOnce } from '../../model/images/service.ts'
import { keptKeysSince } from '../../model/kept-keys.ts'
import { isWholeApp } from '../../model/manifests/manifest.ts'
import { hasPrivatePorts } from '../../model/network/private-ports.ts'
import type { Annotations, App, Fn, Trigger } from '../../model/objects.ts'
import { droppedMarker, releasesSince } from '../../model/releases/release.ts'
import { hostsOf } from '../../model/routing/hosts.ts'
import { methodsOverlap } from '../../model/routing/methods.ts'
import { schedulesOf } from '../../model/schedules/schedule.ts'
import { isFinished } from '../../model/services/finished.ts'
import { digestSetting, hiddenValue, invokeKeySetting } from '../../model/settings/settings.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import { patchedApp } from '../../store/state/kinds/apps.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import type { SecretsCommand } from '../../store/state/kinds/secrets/secrets.ts'
import { patchedTrigger } from '../../store/state/kinds/triggers.ts'
import { contentOf } from '../../store/state/kinds/versions/versions.ts'
import { Addresses } from '../../store/state/routing/addresses.ts'
import type { ProjectChange, ProjectFn, ProjectInput, ProjectTrigger } from '../../wire/deploys.ts'
import { type AdminDeps, fnStampFrom, stampFrom, type WithAdminRequest } from '../admin.ts'
import {
  deployedHosts,
  manifestOf,
  needsTrigger,
  withOwnDefaultHost,
} from '../objects/deployed-hosts.ts'
import {
  checkFnStarts,
  defaultsFor,
  type EnvironmentDeps,
  withServiceDefaults,
} from '../objects/environment.ts'
import { checkHostClaim, hostClashMessage } from '../objects/host-claim.ts'
import {
  appPatch,
  checkAddress,
  defaultedSettings,
  fnPatch,
  newApp,
  newFn,
  newTrigger,
  triggerPatch,
  withDefaults,
} from '../objects/validate.ts'
import { withVisitorMark } from '../objects/visitor-mark.ts'
import { differences, withRemovals } from './compare.ts'
import {
  declarationsOf,
  declaredRemovalsOf,
  isDeclared,
  isReplaceable,
  withoutDroppedSchedules,
} from './declared.ts'
import {
  checkPathIsFree,
  findKeptTrigger,
  hasOnlySchedules,
  triggerNameOf,
  widenToPrefix,
} from './default-trigger.ts'
import { blameFn, checkUniqueNames, invalid } from './refusals.ts'
import { planSecrets, type SecretsDeps, withSecretNames } from './secrets.ts'
import { addressText, isSameAddress, lostHostsOf } from './trigger-addresses.ts'
import { findRenamed, planFiles, planVolumes, retirementOf } from './volumes.ts'

type PlanDeps = WithAdminRequest<AdminDeps & EnvironmentDeps & SecretsDeps>

const all = { after: '', limit: 2 ** 31 - 1 }

/** The ids of what a plan creates. The container of a trial start has them in its variables. */
export interface NewIds {
  readonly appId: string | undefined
  /** By the name of the function. */
  readonly fnIds: ReadonlyMap<string, string>
}

/** What earlier steps of the deploy have found or decided. */
export interface Known {
  /** By the name of a function: whether its code has its own routes. */
  readonly servesHttp?: ReadonlyMap<string, boolean>
  readonly trials?: ReadonlyMap<string, Pick<Trial, 'takesOnlyEvents'>>
  readonly ids?: NewIds | undefined
  /** Plans only triggers, because the functions have just been stored and stay as they are. */
  readonly onlyTriggers?: boolean
}

const redisDetails = {
  enable: 'redis enabled',
  suspend: 'redis disabled, and its keys kept',
  disable: 'redis disabled and its keys deleted',
}

/** Only reads the state. Throws an `FndError` that names the invalid function. */
export class Plan {
  readonly input: ProjectInput
  readonly changes: (ProjectChange & { details: string[] })[] = []
  /** The app as it will be. */
  readonly app: App
  /** The functions of the request, as they will be. */
  readonly fns: Fn[] = []
  /** The functions whose instances will differ, as they will be. */
  readonly changedFns: Fn[] = []
  /** The change to Redis. It is not in `commands`, because trial starts already need Redis. */
  readonly redis: 'enable' | 'suspend' | 'disable' | undefined
  /** By the id of a function: the trigger whose address the deploy reports. */
  readonly mainTriggerIds = new Map<string, string>()
  /** The source that each changed trigger had before, by the id of the trigger. */
  readonly formerSources = new Map<string, string>()
  /** Pairs of a renamed service and the successor that takes over its volumes. */
  readonly renamed: readonly [former: Fn, successor: Fn][]
  readonly #deps: PlanDeps
  readonly #known: Known
  readonly #removals: ObjectCommand[] = []
  readonly #writes: ObjectCommand[] = []
  readonly #newTriggers = new Map<Trigger, Fn>()
  /** Ids of the stored triggers that are deleted or changed, and so conflict with nothing. */
  readonly #removedTriggerIds = new Set<string>()

  constructor(deps: PlanDeps, input: ProjectInput, known: Known = {}) {
    this.#deps = deps
    this.#known = known
    this.input = input
    this.app = this.#planApp()
    this.redis = this.#planRedis()
    checkUniqueNames(input.functions, 'functions')
    const appId = this.app.id
    const stored = deps.state.fns({ appId }, all)
    const volumes = known.onlyTriggers ? undefined : planVolumes(deps.state, input, stored)
    for (const wanted of volumes?.functions ?? input.functions) {
      const { name } = wanted
      try {
        const [old] = deps.state.fns({ appId, name }, all)
        const fn = known.onlyTriggers && old ? old : this.#planFn(wanted, old)
        // Only its start shows whether a service with private ports serves HTTP.
        const servesHttp = hasPrivatePorts(fn) ? undefined : wanted.is_app
        this.#planTriggers(fn, wanted, servesHttp ?? known.servesHttp?.get(name))
      } catch (error) {
        throw input.is_single ? error : blameFn(input, name, error)
      }
    }
    this.renamed = findRenamed(input, stored, this.fns)
    const names = new Set(input.functions.map(({ name }) => name))
    const namesAll = input.is_whole || (input.all_names && !input.is_partial)
    for (const fn of namesAll ? stored.filter(({ name }) => !names.has(name)) : [])
      if (input.is_whole && input.prune) this.#removeFn(fn)
      else this.#dropFn(fn)
    if (!input.is_whole || !input.prune) for (const pair of this.renamed) this.#stopRenamed(...pair)
    if (!input.is_single) this.#checkAddresses()
    // A dry run has uploaded no files.
    if (volumes === undefined || input.dry_run) return
    const removedIds = new Set(this.#removals.map(one => 'id' in one && one.id))
    const staying = stored.filter(({ id }) => !removedIds.has(id)).map(({ name }) => name)
    // A job gets its files when it runs, which a failure of this step would prevent.
    const present = this.fns.filter(fn => !runsOnce(fn))
    const others = [...this.fns.filter(runsOnce), ...volumes.others]
    this.#writes.push(...planFiles(deps.state, appId, { present, others, staying }))
  }

  get newIds(): NewIds {
    const fns = this.#writes.filter(one => one.type === 'fn.create').map(({ fn }) => fn)
    const appId = this.#writes.find(one => one.type === 'app.create')?.app.id
    return { appId, fnIds: new Map(fns.map(({ name, id }) => [name, id])) }
  }

  /** Removals come first, so that addresses can move between functions. */
  get commands(): readonly ObjectCommand[] {
    return [...this.#removals, ...this.#writes]
  }

  #recordChange(
    action: ProjectChange['action'],
    names: readonly string[],
    details: string[] = [],
    { annotations = {} }: Partial<Fn> = {},
  ): void {
    const kind = names.length === 0 ? 'app' : names.length === 1 ? 'function' : 'trigger'
    const name = [this.input.name, ...names].join('/')
    const paused = schedulesOf(annotations).flatMap(one => (one.paused ? one.name : []))
    this.changes.push({ action, kind, name, details, ...(paused.length > 0 && { paused }) })
  }

  #planApp(): App {
    const input = this.input
    const [old] = this.#deps.state.apps({ name: input.name }, all)
    if (
      input.annotations?.[invokeKeySetting] === hiddenValue &&
      !old?.annotations[invokeKeySetting]
    ) {
      throw invalid(
        'annotations',
        `${invokeKeySetting} is "${hiddenValue}", but the app has no key to keep: write the key`,
      )
    }
    if (old === undefined) {
      const annotations = withoutEmpty(input.annotations, defaultedSettings)
      const app = newApp({ ...input, annotations }, stampFrom(this.#deps, this.#known.ids?.appId))
      this.#writes.push({ type: 'app.create', app })
      this.#recordChange('create', [])
      return app
    }
    const patch = appPatch(
      input.is_whole && input.prune ? { syslog_url: '', ...withRemovals(input, old) } : input,
      old,
    )
    const app = patchedApp(old, patch)
    const details = differences(old, app)
    if (details.length === 0) return old
    this.#writes.push({ type: 'app.update', id: old.id, atMs: this.#deps.clock.nowMs(), patch })
    this.#recordChange('update', [], details)
    return app
  }

  /** Not even `prune` turns Redis off, since a command may have enabled it. */
  #planRedis(): Plan['redis'] {
    const { redis } = this.input
    const isEnabled = this.#deps.state.redisApp(this.app.id) !== undefined
    if (redis === undefined || redis === isEnabled) return undefined
    if (this.changes.length === 0) this.#recordChange('update', [])
    const off = this.#deps.state.clusterVersion() < keptKeysSince ? 'disable' : 'suspend'
    const action = redis ? 'enable' : off
    this.changes[0]?.details.push(redisDetails[action])
    return action
  }

  #planFn(given: ProjectFn, old: Fn | undefined): Fn {
    const wanted = withoutDroppedSchedules(withSecretNames(given), old)
    const row = old === undefined ? this.#createFn(wanted) : this.#updateFn(wanted, old)
    const secrets = planSecrets(this.#deps, wanted.secrets, row, old)
    if (secrets !== undefined) {
      this.#writeSecrets(secrets.command, row, old)
      if (row === old) this.#recordChange('update', [row.name])
      if (old !== undefined) this.changes.at(-1)?.details.push(...secrets.details)
    }
    const fn = secrets?.fn ?? row
    if (fn !== old || this.input.is_single || this.changes[0]?.kind === 'app')
      this.changedFns.push(fn)
    // A rule checks this too, but its error would not say which of several functions is meant.
    if (!this.input.is_single) checkFnStarts(this.#deps, this.app, fn)
    this.fns.push(fn)
    return fn
  }

  /** New secret values create a version, so that a rollback can restore the former values. */
  #writeSecrets(command: SecretsCommand, fn: Fn, old: Fn | undefined): void {
    if (old === undefined) {
      this.#writes.push(command)
      return
    }
    // Secrets reach all running versions at once, so they alone cannot make a canary.
    const percent = Bun.deepEquals(contentOf(fn), contentOf(old))
      ? 100
      : (this.input.percent ?? 100)
    const last = this.#writes.at(-1)
    const own = last?.type === 'fn.deploy' && last.id === old.id ? last : undefined
    if (own !== undefined) this.#writes.pop()
    const { atMs } = command
    this.#writes.push(
      { type: 'fn.deploy', id: old.id, atMs, patch: {}, ...own, percent, hasNewSecrets: true },
      { ...command, origin: percent < 100 ? 'canary' : 'deploy' },
    )
  }

  #createFn(wanted: ProjectFn): Fn {
    const input = { ...wanted, app_id: this.app.id, annotations: withoutEmpty(wanted.annotations) }
    const stamp = fnStampFrom(this.#deps, input, this.#known.ids?.fnIds.get(wanted.name))
    const given = newFn(input, stamp, defaultsFor(this.#deps, wanted))
    const fn = { ...withVisitorMark(this.#deps.state, this.app.id, given), shape: this.app.shape }
    this.#writes.push({ type: 'fn.create', fn })
    this.#recordChange('create', [fn.name], [], fn)
    return fn
  }

  #updateFn(wanted: ProjectFn, old: Fn): Fn {
    const { prune, percent = 100, dry_run, is_single: isSingle } = this.input
    // A dry run uploads no code, so only the stored function tells which kind it is.
    const defaults = defaultsFor(this.#deps, dry_run ? { ...wanted, image: old.image } : wanted)
    const pruned = () => ({ ...defaults, ...withRemovals(withDefaults(wanted, defaults), old) })
    const input = withServiceDefaults(this.#deps, old, prune ? pruned() : wanted)
    // `fnPatch` drops an unchanged digest when the image's name changes; a deploy means to keep it.
    const isPinned = Boolean(input.annotations?.[digestSetting])
    const given = fnPatch(input, isPinned ? { ...old, image: input.image || old.image } : old)
    const patch = withVisitorMark(this.#deps.state, old.appId, given, old)
    const fn = patchedFn(old, patch)
    const details = differences(old, fn)
    if (this.#deps.state.rollout(old.id)?.failure) details.push('its failed rollout is tried again')
    const isChanged = details.length > 0 || isSingle
    // Any `fn.deploy` runs a finished service again. That alone is no change for `fnd diff`.
    const runsAgain = isFinished(old) && !wanted.keep_finished
    if (!isChanged && !runsAgain) return old
    const atMs = this.#deps.clock.nowMs()
    this.#writes.push({ type: 'fn.deploy', id: old.id, atMs, patch, percent })
    if (!isChanged) return old
    this.#recordChange('update', [fn.name], details, fn)
    return fn
  }

  #stopRenamed(fn: Fn, successor: Fn): void {
    this.#removals.push(retirementOf(fn, this.#deps.clock.nowMs()))
    this.#recordChange(
      'update',
      [fn.name],
      [`stopped, because ${successor.name} takes over its volume`],
    )
  }

  /**
   * The function has left the project, and stays until `prune`. It loses the project's schedules
   * and triggers, except in a Compose stack, whose missing service may be in a forgotten file.
   */
  #dropFn(fn: Fn): void {
    const hasMarkers = this.#deps.state.clusterVersion() >= releasesSince
    if (hasMarkers && closuresOf(fn.annotations).length > 0)
      this.#annotate(fn, { [droppedMarker]: 'true' })
    const annotations = this.input.is_whole ? declaredRemovalsOf(fn) : undefined
    if (annotations === undefined) return
    this.#annotate(fn, annotations)
    const details = differences(fn, patchedFn(fn, { annotations }))
    if (details.length > 0) this.#recordChange('update', [fn.name], details)
    for (const one of this.#triggersOf(fn)) if (isDeclared(one, fn)) this.#deleteTrigger(fn, one)
  }

  #annotate({ id }: Fn, annotations: Annotations): void {
    const atMs = this.#deps.clock.nowMs()
    this.#writes.push({ type: 'fn.update', id, atMs, patch: { annotations } })
  }

  #removeFn(fn: Fn): void {
    const triggers = this.#triggersOf(fn)
    for (const { id } of triggers) this.#removedTriggerIds.add(id)
    this.#removals.push({ type: 'fn.delete', id: fn.id })
    this.#recordChange('delete', [fn.name], lostHostsOf(triggers))
  }

  /** The host names of the function's triggers that the plan creates or changes. */
  newHostsOf({ id }: Fn): string[] {
    return [...this.#newTriggers]
      .flatMap(([trigger, fn]) => (fn.id === id ? hostsOf(trigger.annotations) : []))
      .flatMap(({ name, redirectTo }) => (redirectTo === undefined ? name : []))
  }

  #triggersOf({ appId, id }: Fn): Trigger[] {
    return this.#deps.state.triggers({ appId, fnId: id }, all)
  }

  #planTriggers(fn: Fn, input: ProjectFn, servesHttp: boolean | undefined): void {
    const stored = this.#triggersOf(fn)
    const staying = stored.filter(one => !isReplaceable(one, fn, input))
    const wanted =
      input.triggers?.map(one => withOwnDefaultHost(this.#deps, { app: this.app, fn }, one)) ??
      this.#defaultTriggers(fn, input, staying, servesHttp)
    checkUniqueNames(wanted, 'triggers')
    const unnamed = new Set(stored.filter(old => !wanted.some(({ name }) => name === old.name)))
    const planned = wanted.map(trigger => {
      const old =
        stored.find(({ name }) => name === trigger.name) ??
        [...unnamed].find(one => isSameAddress(one, trigger))
      if (old === undefined) return this.#createTrigger(fn, trigger)
      unnamed.delete(old)
      return this.#updateTrigger(fn, trigger, old)
    })
    const { prune, is_single: isSingle } = this.input
    for (const old of [...unnamed].filter(one => prune || !staying.includes(one))) {
      unnamed.delete(old)
      this.#deleteTrigger(fn, old)
    }
    const declarations = declarationsOf(fn, input, planned)
    if (declarations !== undefined) this.#annotate(fn, declarations)
    const shown = [...planned, ...(isSingle ? [] : unnamed)].sort(byName)
    const main = shown.find(one => hostsOf(one.annotations).length > 0) ?? shown[0]
    if (main !== undefined) this.mainTriggerIds.set(fn.id, main.id)
  }

  #defaultTriggers(
    fn: Fn,
    input: ProjectFn,
    stored: readonly Trigger[],
    servesHttp: boolean | undefined,
  ): ProjectTrigger[] {
    if (!needsTrigger(this.#deps, fn, { ...input, is_app: servesHttp })) return []
    const isPruned = this.input.prune === true
    const name = triggerNameOf(input)
    const old = stored.find(one => one.name === name)
    const kept = findKeptTrigger(this.input, input, stored)
    const hasOwnPaths = isWholeApp(manifestOf(this.#deps, fn))
    const trial = this.#known.trials?.get(fn.name)
    if (stored.length === 0 && !hasOwnPaths && hasOnlySchedules(fn, input, trial)) return []
    const wasPrefix = !this.input.is_single && old?.source.endsWith('/*') === true
    const isPrefix = hasOwnPaths || (servesHttp ?? wasPrefix)
    const source = widenToPrefix(input.source ?? kept?.source ?? `/${input.name}`, isPrefix)
    const annotations = deployedHosts(this.#deps, {
      app: this.app,
      fn,
      input,
      source,
      old: (kept ?? old)?.annotations ?? {},
      isPruned,
      isPlanned: host =>
        [...this.#newTriggers.keys()].some(one => hostsOf(one.annotations)[0]?.name === host),
    })
    return [{ name: kept?.name ?? name, source, annotations }]
  }

  #createTrigger(fn: Fn, wanted: ProjectTrigger): Trigger {
    const annotations = withoutEmpty(wanted.annotations)
    const fields = { ...wanted, app_id: fn.appId, fn_id: fn.id, type: 'http', annotations }
    const trigger = newTrigger(fields, stampFrom(this.#deps))
    this.#writeTrigger(fn, trigger, { type: 'trigger.create', trigger })
    this.#recordChange('create', [fn.name, wanted.name], [addressText(trigger)])
    return trigger
  }

  #updateTrigger(fn: Fn, wanted: ProjectTrigger, old: Trigger): Trigger {
    const patch = triggerPatch(this.input.prune ? withRemovals(wanted, old) : wanted, old)
    const atMs = this.#deps.clock.nowMs()
    const trigger = { ...patchedTrigger(old, patch), updatedMs: atMs }
    const details = differences(old, trigger)
    if (details.length === 0) return old
    if (this.input.is_single) {
      this.#writeTrigger(fn, trigger, { type: 'trigger.update', id: old.id, atMs, patch })
    } else {
      // The trigger is recreated under the same id, so that two triggers can swap sources.
      this.#removeTrigger(old)
      this.#writeTrigger(fn, trigger, { type: 'trigger.create', trigger })
    }
    this.formerSources.set(old.id, old.source)
    this.#recordChange('update', [fn.name, trigger.name], details)
    return trigger
  }

  #deleteTrigger(fn: Fn, old: Trigger): void {
    this.#removeTrigger(old)
    this.#recordChange('delete', [fn.name, old.name], [addressText(old), ...lostHostsOf([old])])
  }

  #removeTrigger({ id }: Trigger): void {
    this.#removedTriggerIds.add(id)
    this.#removals.push({ type: 'trigger.delete', id })
  }

  #writeTrigger(fn: Fn, trigger: Trigger, command: ObjectCommand): void {
    // A single deploy has one trigger, which can conflict only with stored triggers.
    if (this.input.is_single) {
      checkPathIsFree(this.#deps.state, trigger)
      checkAddress(this.#deps, trigger)
    }
    this.#newTriggers.set(trigger, fn)
    this.#writes.push(command)
  }

  #checkAddresses(): void {
    const { state } = this.#deps
    const staying = state
      .triggers({ appId: this.app.id }, all)
      .filter(({ id }) => !this.#removedTriggerIds.has(id))
    const sources = Map.groupBy(staying, ({ source }) => source)
    const added = new Addresses()
    for (const [trigger, fn] of this.#newTriggers) {
      const others = sources.get(trigger.source) ?? []
      const clash = others.some(one => methodsOverlap(one.annotations, trigger.annotations))
        ? 'source'
        : (added.clashOf(trigger) ?? state.addressClash(trigger, this.#removedTriggerIds))
      const refusal = (code: ErrorCode, message: string) =>
        new FndError(code, { field: 'triggers', message })
      try {
        const taken = `another trigger already uses ${addressText(trigger)}`
        if (clash === 'source') throw refusal('trigger-source-exists', taken)
        if (clash !== undefined)
          throw refusal('trigger-host-exists', hostClashMessage(this.#deps, clash))
        checkHostClaim(this.#deps, trigger)
      } catch (error) {
        throw blameFn(this.input, fn.name, error)
      }
      sources.set(trigger.source, [...others, trigger])
      added.put(trigger)
    }
  }
}

/** An empty value removes an annotation, and a new object has none to remove but its defaults. */
function withoutEmpty(
  annotations: object | null | undefined,
  kept: readonly string[] = [],
): Record<string, unknown> {
  const entries = Object.entries(annotations ?? {})
  return Object.fromEntries(entries.filter(([key, value]) => value !== '' || kept.includes(key)))
}

function byName(a: Trigger, b: Trigger): number {
  return a.name < b.name ? -1 : 1
}
