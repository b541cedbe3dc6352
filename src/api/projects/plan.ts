/** Computes the commands that make an app match its project, and a readable list of them. */

import { type ErrorCode, FndError } from '../../base/errors.ts'
import { isWholeApp } from '../../model/manifests/manifest.ts'
import type { App, Fn, Trigger } from '../../model/objects.ts'
import { hasTcpPorts } from '../../model/private-ports.ts'
import { hostsOf } from '../../model/routing/hosts.ts'
import { methodsOverlap } from '../../model/routing/methods.ts'
import { hiddenValue, invokeKeySetting, triggerSettings } from '../../model/settings.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import { patchedApp } from '../../store/state/kinds/apps.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import { patchedTrigger } from '../../store/state/kinds/triggers.ts'
import { Addresses } from '../../store/state/routing/addresses.ts'
import type { ProjectChange, ProjectFn, ProjectInput, ProjectTrigger } from '../../wire/deploys.ts'
import { type AdminDeps, stampFrom, type WithVisit } from '../admin.ts'
import {
  deployCommand,
  newDeployedFn,
  newDeployedTrigger,
  triggerNameOf,
  widenToPrefix,
  withoutEmpty,
} from '../deploy/single-routes.ts'
import {
  deployedHosts,
  manifestOf,
  needsTrigger,
  withOwnDefaultHost,
} from '../objects/deployed-hosts.ts'
import { checkFnStarts, defaultsFor, type EnvironmentDeps } from '../objects/environment.ts'
import { checkHostClaim, hostClashMessage } from '../objects/host-claim.ts'
import { appPatch, newApp, triggerPatch, withDefaults } from '../objects/validate.ts'
import { differences, withRemovals } from './compare.ts'

type PlanDeps = WithVisit<AdminDeps & EnvironmentDeps>

const all = { after: '', limit: 2 ** 31 - 1 }

/** Only reads the state. Throws an `FndError` that names the invalid function. */
export class Plan {
  readonly changes: (ProjectChange & { details: string[] })[] = []
  /** The app as it will be. */
  readonly app: App
  /** The functions of the request, as they will be. */
  readonly fns: Fn[] = []
  /** The functions whose instances will differ, as they will be. */
  readonly changedFns: Fn[] = []
  /** Not among the commands, because the functions need Redis already for their trial start. */
  readonly redis: 'enable' | 'disable' | undefined
  readonly #deps: PlanDeps
  readonly #input: ProjectInput
  readonly #drafted: readonly ObjectCommand[]
  readonly #removals: ObjectCommand[] = []
  readonly #writes: ObjectCommand[] = []
  readonly #newTriggers = new Map<Trigger, Fn>()
  /** Ids of the stored triggers that are deleted or changed, and so conflict with nothing. */
  readonly #removedTriggerIds = new Set<string>()

  /**
   * `isApp` maps a function's name to whether its code has its own routes, if that is known. What
   * `draft` creates keeps its id, which the container of its trial start already has.
   */
  constructor(
    deps: PlanDeps,
    input: ProjectInput,
    isApp: ReadonlyMap<string, boolean>,
    draft?: Plan,
  ) {
    this.#deps = deps
    this.#drafted = draft === undefined ? [] : draft.commands
    this.#input = input
    this.app = this.#planApp()
    this.redis = this.#planRedis()
    checkUniqueNames(input.functions, 'functions')
    const stored = new Map(deps.state.fns({ appId: this.app.id }, all).map(fn => [fn.name, fn]))
    for (const wanted of input.functions) {
      try {
        // The list leaves out a damaged function, which the lookup by name refuses.
        const { name } = wanted
        const old = stored.get(name) ?? deps.state.fns({ appId: this.app.id, name }, all)[0]
        const fn = this.#planFn(wanted, old)
        // Only its start shows whether a service with private ports serves HTTP.
        const known = hasTcpPorts(fn) ? undefined : wanted.is_app
        this.#planTriggers(fn, wanted, known ?? isApp.get(name))
      } catch (error) {
        throw withFnName(wanted.name, error)
      }
      stored.delete(wanted.name)
    }
    if (input.is_whole && input.prune) for (const fn of stored.values()) this.#removeFn(fn)
    this.#checkAddresses()
  }

  /** Removals come first, so that addresses can move between functions. */
  get commands(): readonly ObjectCommand[] {
    return [...this.#removals, ...this.#writes]
  }

  #recordChange(
    action: ProjectChange['action'],
    names: readonly string[],
    details: string[] = [],
  ): void {
    const kind = names.length === 0 ? 'app' : names.length === 1 ? 'function' : 'trigger'
    this.changes.push({ action, kind, name: [this.#input.name, ...names].join('/'), details })
  }

  #planApp(): App {
    const input = this.#input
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
      const annotations = withoutEmpty(input.annotations)
      const drafted = this.#drafted.find(one => one.type === 'app.create')
      const app = newApp({ ...input, annotations }, stampFrom(this.#deps, drafted?.app.id))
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

  /** Not even `prune` disables Redis, since that deletes data. */
  #planRedis(): Plan['redis'] {
    const { redis } = this.#input
    const isEnabled = this.#deps.state.redisApp(this.app.id) !== undefined
    if (redis === undefined || redis === isEnabled) return undefined
    if (this.changes.length === 0) this.#recordChange('update', [])
    this.changes[0]?.details.push(redis ? 'redis enabled' : 'redis disabled and its keys deleted')
    return redis ? 'enable' : 'disable'
  }

  #planFn(wanted: ProjectFn, old: Fn | undefined): Fn {
    const fn = old === undefined ? this.#createFn(wanted) : this.#updateFn(wanted, old)
    if (fn !== old || this.changes[0]?.kind === 'app') this.changedFns.push(fn)
    checkFnStarts(this.#deps, this.app, fn)
    this.fns.push(fn)
    return fn
  }

  #createFn(wanted: ProjectFn): Fn {
    const drafted = this.#drafted
      .filter(one => one.type === 'fn.create')
      .find(({ fn }) => fn.name === wanted.name)
    const fn = newDeployedFn(this.#deps, this.app, wanted, drafted?.fn.id)
    this.#writes.push({ type: 'fn.create', fn })
    this.#recordChange('create', [fn.name])
    return fn
  }

  #updateFn(wanted: ProjectFn, old: Fn): Fn {
    const { prune, percent, dry_run } = this.#input
    // A dry run uploads no code, so only the stored function tells which kind it is.
    const defaults = defaultsFor(this.#deps, dry_run ? { ...wanted, image: old.image } : wanted)
    const command = deployCommand(
      this.#deps,
      old,
      prune ? { ...defaults, ...withRemovals(withDefaults(wanted, defaults), old) } : wanted,
      percent,
    )
    const fn = patchedFn(old, command.patch)
    const details = differences(old, fn)
    if (this.#deps.state.rollout(old.id)?.failure) details.push('its failed rollout is tried again')
    if (details.length === 0) return old
    this.#writes.push(command)
    this.#recordChange('update', [fn.name], details)
    return fn
  }

  #removeFn(fn: Fn): void {
    for (const { id } of this.#triggersOf(fn)) this.#removedTriggerIds.add(id)
    this.#removals.push({ type: 'fn.delete', id: fn.id })
    this.#recordChange('delete', [fn.name])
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

  #planTriggers(fn: Fn, input: ProjectFn, isApp: boolean | undefined): void {
    const stored = this.#triggersOf(fn)
    const wanted =
      input.triggers?.map(one => withOwnDefaultHost(this.#deps, { app: this.app, fn }, one)) ??
      this.#defaultTriggers(fn, input, stored, isApp)
    checkUniqueNames(wanted, 'triggers')
    const unnamed = new Set(stored.filter(old => !wanted.some(({ name }) => name === old.name)))
    for (const trigger of wanted) {
      const old =
        stored.find(({ name }) => name === trigger.name) ??
        [...unnamed].find(one => isSameAddress(one, trigger))
      if (old === undefined) this.#createTrigger(fn, trigger)
      else {
        unnamed.delete(old)
        this.#updateTrigger(fn, trigger, old)
      }
    }
    for (const old of this.#input.prune ? unnamed : []) {
      this.#removeTrigger(old)
      this.#recordChange('delete', [fn.name, old.name], [addressText(old)])
    }
  }

  /** A function that specifies no path keeps its current one, unless it is pruned. */
  #defaultTriggers(
    fn: Fn,
    input: ProjectFn,
    stored: readonly Trigger[],
    isApp: boolean | undefined,
  ): ProjectTrigger[] {
    if (!needsTrigger(this.#deps, fn, { ...input, is_app: isApp })) return []
    const isPruned = this.#input.prune === true
    const name = triggerNameOf(input)
    const old = stored.find(one => one.name === name)
    const kept = isPruned || input.source !== undefined ? undefined : (old ?? stored[0])
    const hasOwnPaths = isWholeApp(manifestOf(this.#deps, fn))
    const isPrefix = hasOwnPaths || (isApp ?? old?.source.endsWith('/*') ?? false)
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

  #createTrigger(fn: Fn, wanted: ProjectTrigger): void {
    const trigger = newDeployedTrigger(this.#deps, fn, wanted)
    this.#addTrigger(fn, trigger)
    this.#recordChange('create', [fn.name, wanted.name], [addressText(trigger)])
  }

  /** Recreates a changed trigger under the same id, so that two triggers can swap sources. */
  #updateTrigger(fn: Fn, wanted: ProjectTrigger, old: Trigger): void {
    const trigger = patchedTrigger(
      old,
      triggerPatch(this.#input.prune ? withRemovals(wanted, old) : wanted, old),
    )
    const details = differences(old, trigger)
    if (details.length === 0) return
    this.#removeTrigger(old)
    this.#addTrigger(fn, { ...trigger, updatedMs: this.#deps.clock.nowMs() })
    this.#recordChange('update', [fn.name, trigger.name], details)
  }

  #removeTrigger({ id }: Trigger): void {
    this.#removedTriggerIds.add(id)
    this.#removals.push({ type: 'trigger.delete', id })
  }

  #addTrigger(fn: Fn, trigger: Trigger): void {
    this.#newTriggers.set(trigger, fn)
    this.#writes.push({ type: 'trigger.create', trigger })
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
        throw withFnName(fn.name, error)
      }
      sources.set(trigger.source, [...others, trigger])
      added.put(trigger)
    }
  }
}

/** Detects a renamed trigger: the source is the same and the methods overlap. */
function isSameAddress(old: Trigger, wanted: ProjectTrigger): boolean {
  if (old.source !== wanted.source) return false
  const { annotations } = patchedTrigger(old, triggerPatch(wanted, old))
  return methodsOverlap(old.annotations, annotations)
}

function addressText({ source, annotations }: Trigger): string {
  const { methods } = triggerSettings(annotations)
  return methods === undefined ? source : `${methods.join()} ${source}`
}

function checkUniqueNames(items: readonly { readonly name: string }[], field: string): void {
  const seen = new Set<string>()
  for (const { name } of items) {
    if (seen.has(name)) throw invalid(field, `two ${field} are named ${name}`)
    seen.add(name)
  }
}

export function invalid(field: string, message: string): FndError {
  return new FndError('invalid-field', { field, message })
}

/** Prefixes the error's message with the function's name. */
export function withFnName(name: string, error: unknown): unknown {
  if (!(error instanceof FndError)) return error
  const { code, field = 'functions', failure } = error
  const fn = name.slice(0, 255)
  return new FndError(code, { field, fn, message: `function ${fn}: ${error.message}`, failure })
}
