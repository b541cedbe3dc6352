/** Computes the commands that take an app to one of its releases, and a readable list of them. */

import { FndError } from '../../base/errors.ts'
import {
  findInheritances,
  type Inheritance,
  settingsKeptFrom,
  withTriggers,
} from '../../model/deploys/renames.ts'
import { areSame, includesAll } from '../../model/named-volumes/wanted-files.ts'
import type { Annotations, App, Config, Fn, Trigger } from '../../model/objects.ts'
import {
  asReleased,
  assertWhole,
  droppedMarker,
  type ReleaseContent,
  type ReleasedFn,
} from '../../model/releases/release.ts'
import { whyKept } from '../../model/releases/rollback.ts'
import { hostsOf } from '../../model/routing/hosts.ts'
import { isScheduleKey, replacingSchedule } from '../../model/schedules/schedule.ts'
import { finishedMarker } from '../../model/services/finished.ts'
import { layoutSetting } from '../../model/volumes/volume-settings.ts'
import type { FnPatch, ObjectCommand } from '../../store/state/commands.ts'
import { patchedApp } from '../../store/state/kinds/apps.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import { patchedTrigger } from '../../store/state/kinds/triggers.ts'
import { asVersion } from '../../store/state/kinds/versions/versions.ts'
import type { ProjectChange } from '../../wire/deploys.ts'
import { type AdminDeps, fnStampFrom, type WithAdminRequest } from '../admin.ts'
import type { WantedFilesDeps } from '../deploy/wanted-files.ts'
import { checkHostClaim, hostClashMessage } from '../objects/host-claim.ts'
import { differences } from '../projects/compare.ts'
import type { SecretsDeps } from '../projects/secrets.ts'
import { RollbackSecrets } from './rollback-secrets.ts'
import { olderImageWarning, secretsStepOf } from './version-switch.ts'

type Deps = WithAdminRequest<AdminDeps & SecretsDeps & WantedFilesDeps>

export const everyRow = { after: '', limit: 2 ** 31 - 1 }

/** Only reads the state. Objects are matched by name. Throws `FndError` if it is impossible. */
export class RollbackPlan {
  readonly changes: ProjectChange[] = []
  /** The risks that the user should accept beforehand. */
  readonly warnings: string[] = []
  /** A line for each setting that differs from the release, and that no rollback may change. */
  readonly keptSettings: string[] = []
  /** Removals come first, so that addresses and volumes can move between functions. */
  readonly commands: readonly ObjectCommand[]
  readonly #deps: Deps
  readonly #app: App
  readonly #atMs: number
  readonly #secrets: RollbackSecrets
  readonly #removals: ObjectCommand[] = []
  readonly #writes: ObjectCommand[] = []

  constructor(deps: Deps, app: App, number: number, release: ReleaseContent) {
    assertWhole(release)
    this.#deps = deps
    this.#app = app
    this.#atMs = deps.clock.nowMs()
    const all = deps.state.fns({ appId: app.id }, everyRow)
    const stored = new Map(all.map(fn => [fn.name, fn]))
    const names = new Set(release.fns.map(({ fn }) => fn.name))
    this.#secrets = new RollbackSecrets(deps, app, number, all, names)
    const triggers = deps.state.triggers({ appId: app.id }, everyRow)
    const inheritances = findInheritances(
      withTriggers(all, triggers),
      withTriggers(
        release.fns.map(({ fn }) => fn),
        release.triggers,
      ),
    )
    this.#planApp(release.app)
    this.#report('keep', [], this.#secrets.describeKept())
    for (const fn of all) if (!names.has(fn.name)) this.#removeFn(fn, number)
    // The functions that the app will have, by their IDs in the release.
    const fns = new Map<string, Fn>()
    for (const released of release.fns) {
      const { id, name } = released.fn
      const [now, inheritance] = [stored.get(name), inheritances.get(name)]
      const wanted = { ...released, fn: this.#withKept(released.fn, now, inheritance) }
      // A function that has had an address all along has secrets of its own.
      const hasServed = inheritance && triggers.some(({ fnId }) => fnId === now?.id)
      const formers = hasServed ? [] : (inheritance?.formers ?? []).map(one => one.name)
      const fn = now ?? this.#recreateFn(wanted, formers)
      if (now !== undefined) this.#planFn(wanted, now)
      const { commands, notes } = this.#secrets.planKept(released, fn, formers)
      this.#writes.push(...commands)
      this.#report('keep', [name], notes)
      fns.set(id, fn)
    }
    this.#planTriggers(release.triggers, triggers, fns)
    this.#planFiles(release.files)
    this.warnings.push(...this.#secrets.warnings)
    // The next deploy must judge afresh which functions leave the project.
    for (const { id, name, annotations } of this.#removals.length + this.#writes.length ? all : [])
      if (names.has(name) && droppedMarker in annotations) {
        const patch = { annotations: { [droppedMarker]: '""' } }
        this.#writes.push({ type: 'fn.update', id, atMs: this.#atMs, patch })
      }
    this.commands = [...this.#removals, ...this.#writes]
  }

  #report(action: ProjectChange['action'], names: readonly string[], details: string[]): void {
    const kind = names.length === 0 ? 'app' : names.length === 1 ? 'function' : 'trigger'
    const name = [this.#app.name, ...names].join('/')
    if (action !== 'keep') this.changes.push({ action, kind, name, details })
    else for (const line of details) this.changes.push({ action, kind, name, details: [line] })
  }

  /** Adds the protections that a removed function had last, and those of the ones it replaces. */
  #withKept(fn: Fn, now: Fn | undefined, inheritance: Inheritance | undefined): Fn {
    const { appId, name, annotations } = fn
    const last = now ? undefined : this.#deps.state.lastReleasedFn(appId, name)
    const own = last ? settingsKeptFrom(last.annotations, annotations) : {}
    for (const key of Object.keys(own))
      if (!inheritance?.notes.has(key)) this.#keepSetting([name], key, whyKept(key, own[key]) ?? '')
    this.#report('keep', [name], [...(inheritance?.notes.values() ?? [])])
    return { ...fn, annotations: { ...annotations, ...own, ...inheritance?.annotations } }
  }

  /** Returns the patch that gives `now` the wanted annotations, except for those that stay. */
  #annotationsPatch(names: string[], wanted: Annotations, now: App | Fn | Trigger): Annotations {
    const present = asReleased(now).annotations
    const entries = differingKeys(wanted, present).flatMap((key): [string, string][] => {
      const reason = whyKept(key, present[key])
      if (reason !== undefined) {
        this.#keepSetting(names, key, reason)
        return []
      }
      const value = Object.hasOwn(wanted, key) ? wanted[key] : undefined
      if (value === undefined || !isScheduleKey(key)) return [[key, value ?? '""']]
      return [[key, replacingSchedule(value, now.annotations[key])]]
    })
    return Object.fromEntries(entries)
  }

  #keepSetting(names: string[], key: string, reason: string): void {
    const line = `${key.replace('fnd.io/', '')} stays, because ${reason}`
    this.keptSettings.push(`${[this.#app.name, ...names].join('/')}: ${line}`)
    this.#report('keep', names, [line])
  }

  #planApp(wanted: App): void {
    const now = this.#app
    const patch = {
      ...configPatch(wanted.config, now.config),
      ...(wanted.syslogUrl !== now.syslogUrl && { syslogUrl: wanted.syslogUrl }),
      annotations: this.#annotationsPatch([], wanted.annotations, now),
    }
    const result = patchedApp(now, patch)
    if (Bun.deepEquals(now, result)) return
    this.#writes.push({ type: 'app.update', id: now.id, atMs: this.#atMs, patch })
    this.#report('update', [], differences(now, result))
  }

  #removeFn(fn: Fn, number: number): void {
    this.#removals.push({ type: 'fn.delete', id: fn.id })
    this.#writes.push(...this.#secrets.keepForNextDeploy(fn))
    this.#report('delete', [fn.name], [])
    this.warnings.push(
      `warning: this removes ${this.#app.name}/${fn.name}, which release ${number} does not have`,
    )
  }

  /** The function comes back under a new ID. */
  #recreateFn(wanted: ReleasedFn, formers: readonly string[]): Fn {
    const { appId, name, annotations } = wanted.fn
    const { id } = fnStampFrom(this.#deps, { app_id: appId, name })
    const stamp = { id, createdMs: this.#atMs, updatedMs: this.#atMs }
    const fn = { ...wanted.fn, ...stamp, annotations: { ...annotations, ...finishOf(wanted) } }
    const secrets = this.#secrets.fromRemoved(wanted, fn)
    this.#writes.push({ type: 'fn.create', fn }, ...(secrets ? [secrets] : []))
    const restored = secrets ? this.#secrets.checkRestored(name, secrets, formers) : []
    this.#report('create', [name], restored.map(restoredText))
    return fn
  }

  #planFn(wanted: ReleasedFn, now: Fn): void {
    const { state } = this.#deps
    const { id, name } = now
    const atMs = this.#atMs
    const kept = wanted.fn.id === id ? state.versions(now) : []
    // A function that was created again lacks the version, and gets its content as a new one.
    const version = kept.find(one => one.number === wanted.version)
    const secrets = version
      ? secretsStepOf(state, now, version.number, atMs)
      : this.#secrets.fromRemoved(wanted, now)
    const switches = version && (!version.isCurrent || version.percent < 100 || secrets)
    const base = version ? asVersion(now, version) : now
    const patch = fnPatchOf(
      wanted.fn,
      base,
      this.#annotationsPatch([name], wanted.fn.annotations, base),
    )
    const result = patchedFn(base, patch)
    // The server derives the layout, which therefore cannot go back by itself.
    const withLayout = patchedFn(result, {
      annotations: { [layoutSetting]: base.annotations[layoutSetting] ?? '""' },
    })
    if (!switches && !secrets && Bun.deepEquals(base, withLayout)) return
    // The switch may change schedules by itself, so the patch has all of them.
    const schedules = Object.keys({
      ...state.rollout(id)?.previous.annotations,
      ...now.annotations,
    })
      .filter(isScheduleKey)
      .map(key => [key, result.annotations[key] ?? '""'])
    // The former version of a seed has done its work, even if the present one has failed.
    const isOther = version?.isCurrent !== true && state.rollout(id) === undefined
    const finish = isOther && finishOf(wanted)
    const annotations = { ...Object.fromEntries(schedules), ...patch.annotations, ...finish }
    const update = { id, atMs, patch: { ...patch, annotations } }
    if (switches)
      this.#writes.push({
        type: 'fn.traffic',
        id,
        atMs,
        shares: [{ version: version.number, percent: 100 }],
      })
    if (version) this.#writes.push({ type: 'fn.update', ...update })
    else this.#writes.push({ type: 'fn.deploy', ...update, hasNewSecrets: secrets !== undefined })
    if (secrets) this.#writes.push(secrets)
    if (secrets && !version) this.#secrets.checkRestored(name, secrets, [])
    this.#report(
      'update',
      [name],
      [
        ...(switches ? [`back to v${version.number}`] : []),
        ...differences(now, result),
        ...Object.keys(secrets?.set ?? {}).map(restoredText),
        ...(secrets?.unset ?? []).map(one => `secret ${one} removed`),
      ],
    )
    const warning = olderImageWarning(this.#app.name, now, result)
    if (warning !== undefined) this.warnings.push(warning)
  }

  #planTriggers(
    released: readonly Trigger[],
    stored: readonly Trigger[],
    fns: ReadonlyMap<string, Fn>,
  ): void {
    const { state, ids } = this.#deps
    const names = new Map(fns.values().map(fn => [fn.id, fn.name]))
    const keyOf = ({ fnId, name }: Trigger): string => `${fnId}/${name}`
    const unmatched = new Map(stored.map(one => [keyOf(one), one]))
    const freedIds = new Set(stored.map(({ id }) => id))
    const created: Trigger[] = []
    for (const one of released) {
      const wanted = { ...one, fnId: fns.get(one.fnId)?.id ?? '' }
      const now = unmatched.get(keyOf(wanted))
      unmatched.delete(keyOf(wanted))
      const path = [names.get(wanted.fnId) ?? '', wanted.name]
      if (now === undefined) {
        created.push({ ...wanted, id: state.trigger(one.id) ? ids.next() : one.id })
        this.#report('create', path, addressesOf(wanted))
        continue
      }
      const annotations = this.#annotationsPatch(path, wanted.annotations, now)
      const result = patchedTrigger(now, { source: wanted.source, annotations })
      if (Bun.deepEquals(now, result)) freedIds.delete(now.id)
      else {
        // The trigger is created again under the same ID, so that two of them can swap addresses.
        this.#removals.push({ type: 'trigger.delete', id: now.id })
        created.push(result)
        this.#report('update', path, differences(now, result))
      }
    }
    for (const one of unmatched.values().filter(({ fnId }) => names.has(fnId))) {
      this.#removals.push({ type: 'trigger.delete', id: one.id })
      this.#report('delete', [names.get(one.fnId) ?? '', one.name], addressesOf(one))
    }
    for (const trigger of created) this.#createTrigger(trigger, freedIds)
  }

  /** Another app may have taken an address since this one gave it up. */
  #createTrigger(trigger: Trigger, freedIds: ReadonlySet<string>): void {
    const clash = this.#deps.state.addressClash(trigger, freedIds)
    if (clash === 'source')
      throw impossible(`another trigger now uses ${trigger.source}; remove it with fnd triggers rm`)
    if (clash !== undefined) throw impossible(hostClashMessage(this.#deps, clash))
    checkHostClaim(this.#deps, trigger)
    this.#writes.push({ type: 'trigger.create', trigger: { ...trigger, updatedMs: this.#atMs } })
  }

  /** Without this step, the files would follow the services that change. */
  #planFiles(sources: ReleaseContent['files']): void {
    if (sources === undefined) return
    const now = this.#deps.state.wantedFiles(this.#app.id)
    const isAlone = this.#removals.length + this.#writes.length === 0
    if (isAlone && includesAll(now, sources) && includesAll(sources, now)) return
    this.#writes.push(...this.#deps.wantedFiles.planRollback(this.#app.id, sources))
    if (!areSame(now, sources)) this.#report('update', [], ['mounted files changed'])
  }
}

function differingKeys(a: Annotations, b: Annotations): string[] {
  const [left, right] = [new Map(Object.entries(a)), new Map(Object.entries(b))]
  return Object.keys({ ...a, ...b }).filter(key => left.get(key) !== right.get(key))
}

/** Empty if nothing differs, because a patch with config begins failed rollouts again. */
function configPatch(wanted: Config, now: Config): Pick<FnPatch, 'config' | 'emptyConfig'> {
  const values = new Map(Object.entries(wanted))
  const names = differingKeys(wanted, now)
  if (names.length === 0) return {}
  return {
    config: Object.fromEntries(names.map(name => [name, values.get(name) ?? ''])),
    emptyConfig: names.filter(name => values.get(name) === ''),
  }
}

function fnPatchOf(wanted: Fn, now: Fn, annotations: Annotations): FnPatch {
  const fields = (['image', 'memoryMb', 'timeoutS', 'idleTimeoutS'] as const)
    .filter(key => wanted[key] !== now[key])
    .map(key => [key, wanted[key]])
  return { ...Object.fromEntries(fields), ...configPatch(wanted.config, now.config), annotations }
}

function restoredText(secret: string): string {
  return `secret ${secret} restored`
}

function finishOf({ finishedAt }: ReleasedFn): Annotations {
  return finishedAt === undefined ? {} : { [finishedMarker]: finishedAt }
}

function addressesOf({ source, annotations }: Trigger): string[] {
  return [source, ...hostsOf(annotations).map(({ name, path }) => name + path)]
}

export function impossible(message: string): FndError {
  return new FndError('rollback-impossible', { message })
}
