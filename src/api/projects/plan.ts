/** The commands that make an app what a project describes, and the same as a list for people. */
import { FndError } from '../../errors.ts'
import { Addresses } from '../../store/state/addresses.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import { patchedApp } from '../../store/state/kinds/apps.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import { patchedTrigger } from '../../store/state/kinds/triggers.ts'
import { methodsOverlap } from '../../store/state/methods.ts'
import type { App, Fn, Trigger } from '../../store/state/objects.ts'
import {
  hiddenValue,
  hostSetting,
  invokeKeySetting,
  triggerSettings,
} from '../../store/state/settings.ts'
import { type AdminParts, stampFrom } from '../admin.ts'
import { covering, deployCommand, newDeployedFn, triggerNameOf } from '../fnd/deploys.ts'
import { checkAppStarts, checkFnStarts, type EnvironmentParts } from '../objects/environment.ts'
import {
  appPatch,
  checkMayShare,
  fnDefaults,
  newApp,
  newTrigger,
  triggerPatch,
} from '../objects/validate.ts'
import { differences, pruned } from './compare.ts'
import type { ProjectChange, ProjectFn, ProjectInput, ProjectTrigger } from './schema.ts'

type Parts = AdminParts & EnvironmentParts

const all = { after: '', limit: 2 ** 31 - 1 }

/** Reads the state and changes nothing. Throws `FndError` that names the function at fault. */
export class Plan {
  readonly changes: ProjectChange[] = []
  /** The app as it will be. */
  readonly app: App
  /** The functions whose instances will differ, as they will be. */
  readonly changedFns: Fn[] = []
  readonly #parts: Parts
  readonly #input: ProjectInput
  readonly #removals: ObjectCommand[] = []
  readonly #writes: ObjectCommand[] = []
  readonly #newTriggers = new Map<Trigger, Fn>()
  /** Ids of the stored triggers that go or change, and so are in nobody's way. */
  readonly #vacated = new Set<string>()

  /** `isApp` tells by a function's name whether its code has routes of its own, where known. */
  constructor(parts: Parts, input: ProjectInput, isApp: ReadonlyMap<string, boolean>) {
    this.#parts = parts
    this.#input = input
    this.app = this.#planApp()
    mustDiffer(input.functions, 'functions')
    const stored = new Map(parts.state.fns({ appId: this.app.id }, all).map(fn => [fn.name, fn]))
    for (const wanted of input.functions) {
      try {
        this.#planTriggers(
          this.#planFn(wanted, stored.get(wanted.name)),
          wanted,
          isApp.get(wanted.name),
        )
      } catch (error) {
        throw named(wanted.name, error)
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

  #note(action: ProjectChange['action'], names: readonly string[], details: string[] = []): void {
    const kind = names.length === 0 ? 'app' : names.length === 1 ? 'function' : 'trigger'
    this.changes.push({ action, kind, name: [this.#input.name, ...names].join('/'), details })
  }

  #planApp(): App {
    const input = this.#input
    const [old] = this.#parts.state.apps({ name: input.name }, all)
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
      const app = newApp(input, stampFrom(this.#parts))
      this.#writes.push({ type: 'app.create', app })
      this.#note('create', [])
      return app
    }
    const patch = appPatch(
      input.is_whole && input.prune ? { syslog_url: '', ...pruned(input, old) } : input,
      old,
    )
    const app = patchedApp(old, patch)
    const details = differences(old, app)
    if (details.length === 0) return old
    checkAppStarts(this.#parts, app)
    this.#writes.push({ type: 'app.update', id: old.id, atMs: this.#parts.clock.nowMs(), patch })
    this.#note('update', [], details)
    return app
  }

  #planFn(wanted: ProjectFn, old: Fn | undefined): Fn {
    const fn = old === undefined ? this.#createFn(wanted) : this.#updateFn(wanted, old)
    if (fn !== old || this.changes[0]?.kind === 'app') this.changedFns.push(fn)
    checkFnStarts(this.#parts, this.app, fn)
    return fn
  }

  #createFn(wanted: ProjectFn): Fn {
    const fn = newDeployedFn(this.#parts, this.app, wanted)
    this.#writes.push({ type: 'fn.create', fn })
    this.#note('create', [fn.name])
    return fn
  }

  #updateFn(wanted: ProjectFn, old: Fn): Fn {
    const { prune, percent } = this.#input
    const command = deployCommand(
      this.#parts,
      old,
      prune ? { ...fnDefaults, ...pruned(wanted, old) } : wanted,
      percent,
    )
    const fn = patchedFn(old, command.patch)
    const details = differences(old, fn)
    if (details.length === 0) return old
    this.#writes.push(command)
    this.#note('update', [fn.name], details)
    return fn
  }

  #removeFn(fn: Fn): void {
    for (const { id } of this.#triggersOf(fn)) this.#vacated.add(id)
    this.#removals.push({ type: 'fn.delete', id: fn.id })
    this.#note('delete', [fn.name])
  }

  #triggersOf({ appId, id }: Fn): Trigger[] {
    return this.#parts.state.triggers({ appId, fnId: id }, all)
  }

  #planTriggers(fn: Fn, input: ProjectFn, isApp: boolean | undefined): void {
    const stored = this.#triggersOf(fn)
    const wanted = input.triggers ?? defaultTriggers(input, stored, isApp, this.#input.prune)
    mustDiffer(wanted, 'triggers')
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
      this.#vacate(old)
      this.#note('delete', [fn.name, old.name], [addressText(old)])
    }
  }

  #createTrigger(fn: Fn, wanted: ProjectTrigger): void {
    const fields = { ...wanted, app_id: fn.appId, fn_id: fn.id, type: 'http' }
    const trigger = newTrigger(fields, stampFrom(this.#parts))
    this.#place(fn, trigger)
    this.#note('create', [fn.name, wanted.name], [addressText(trigger)])
  }

  /** A changed trigger is made anew under its id, so that two can swap their sources. */
  #updateTrigger(fn: Fn, wanted: ProjectTrigger, old: Trigger): void {
    const trigger = patchedTrigger(
      old,
      triggerPatch(this.#input.prune ? pruned(wanted, old) : wanted, old),
    )
    const details = differences(old, trigger)
    if (details.length === 0) return
    this.#vacate(old)
    this.#place(fn, { ...trigger, updatedMs: this.#parts.clock.nowMs() })
    this.#note('update', [fn.name, trigger.name], details)
  }

  #vacate({ id }: Trigger): void {
    this.#vacated.add(id)
    this.#removals.push({ type: 'trigger.delete', id })
  }

  #place(fn: Fn, trigger: Trigger): void {
    this.#newTriggers.set(trigger, fn)
    this.#writes.push({ type: 'trigger.create', trigger })
  }

  #checkAddresses(): void {
    const { state } = this.#parts
    const staying = state
      .triggers({ appId: this.app.id }, all)
      .filter(({ id }) => !this.#vacated.has(id))
    const sources = Map.groupBy(staying, ({ source }) => source)
    const placed = new Addresses()
    for (const [trigger, fn] of this.#newTriggers) {
      const others = sources.get(trigger.source) ?? []
      const clash = others.some(one => methodsOverlap(one.annotations, trigger.annotations))
        ? 'source'
        : (placed.clashOf(trigger) ?? state.addressClash(trigger, this.#vacated))
      if (clash !== undefined) {
        const address = clash === 'source' ? addressText(trigger) : trigger.annotations[hostSetting]
        const message = `function ${fn.name}: another trigger answers at ${address}`
        throw new FndError(`trigger-${clash}-exists`, { field: 'triggers', message })
      }
      if (others.length > 0) checkMayShare(state)
      sources.set(trigger.source, [...others, trigger])
      placed.put(trigger)
    }
  }
}

/** A trigger for other methods is not this one under a new name. */
function isSameAddress(old: Trigger, wanted: ProjectTrigger): boolean {
  if (old.source !== wanted.source) return false
  const { annotations } = patchedTrigger(old, triggerPatch(wanted, old))
  return methodsOverlap(old.annotations, annotations)
}

function addressText({ source, annotations }: Trigger): string {
  const { methods } = triggerSettings(annotations)
  return methods === undefined ? source : `${methods.join()} ${source}`
}

/** A function that names no address keeps those that it has, unless it is pruned. */
function defaultTriggers(
  input: ProjectFn,
  stored: readonly Trigger[],
  isApp: boolean | undefined,
  isPruned = false,
): ProjectTrigger[] {
  const name = triggerNameOf(input)
  const old = stored.find(one => one.name === name)
  const kept = isPruned || input.source !== undefined ? undefined : (old ?? stored[0])
  const isPrefix = isApp ?? old?.source.endsWith('/*') ?? false
  const source = covering(input.source ?? kept?.source ?? `/${input.name}`, isPrefix)
  const annotations = input.host ? { [hostSetting]: input.host } : {}
  return [{ name: kept?.name ?? name, source, annotations }]
}

function mustDiffer(items: readonly { readonly name: string }[], field: string): void {
  const seen = new Set<string>()
  for (const { name } of items) {
    if (seen.has(name)) throw invalid(field, `two ${field} are named ${name}`)
    seen.add(name)
  }
}

export function invalid(field: string, message: string): FndError {
  return new FndError('invalid-field', { field, message })
}

/** The same error, saying which function it is about. */
export function named(name: string, error: unknown): unknown {
  if (!(error instanceof FndError)) return error
  const { code, field = 'functions', message } = error
  return new FndError(code, { field, message: `function ${name.slice(0, 255)}: ${message}` })
}
