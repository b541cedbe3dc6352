/** Computes the commands that undo deploys of an app, and a readable list of them. */

import { FndError } from '../../base/errors.ts'
import { shellWord } from '../../base/shell-word.ts'
import { combineChanges, hasNewVersion } from '../../model/deploys/combine.ts'
import type { DeployRecord, RecordedChange, RecordedFn } from '../../model/deploys/record.ts'
import { nothingBeforeText } from '../../model/deploys/record-text.ts'
import { type Reverted, revertValues } from '../../model/deploys/revert.ts'
import { served } from '../../model/deploys/rollout.ts'
import type { Annotations, App, Fn, Trigger } from '../../model/objects.ts'
import { hostsOf } from '../../model/routing/hosts.ts'
import { finishedMarker } from '../../model/services/finished.ts'
import { deployedSecretsOf } from '../../model/settings/settings.ts'
import type { AppPatch, ObjectCommand } from '../../store/state/commands.ts'
import { patchedApp } from '../../store/state/kinds/apps.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import { identityOfSealed } from '../../store/state/kinds/sealed.ts'
import { ownerOfSecret, type Secret, type SecretsCommand } from '../../store/state/kinds/secrets.ts'
import { patchedTrigger } from '../../store/state/kinds/triggers.ts'
import { asVersion, type Version } from '../../store/state/kinds/versions.ts'
import type { ProjectChange } from '../../wire/deploys.ts'
import { type AdminDeps, fnStampFrom, type WithAdminRequest } from '../admin.ts'
import { checkHostClaim, hostClashMessage } from '../objects/host-claim.ts'
import { differences } from '../projects/compare.ts'
import type { SecretsDeps } from '../projects/secrets.ts'
import { olderImageWarning, secretsStepOf } from './version-switch.ts'

type Deps = WithAdminRequest<AdminDeps & SecretsDeps>
type Stages<T> = readonly [before: T, after: T, now: T]

/** Only reads the state. Throws `FndError` if the deploy cannot be undone. */
export class RollbackPlan {
  readonly changes: ProjectChange[] = []
  /** The risks that the user should accept beforehand. */
  readonly warnings: string[] = []
  /** The functions that stay, because of `keepsSwitches`. */
  readonly keptSwitches: string[] = []
  readonly #deps: Deps
  readonly #app: App
  readonly #deploys: readonly DeployRecord[]
  /** The number of the newest deploy, by which the messages name all of them. */
  readonly #number: number
  readonly #atMs: number
  readonly #keepsSwitches: boolean
  /** The functions that the app will have, by name. */
  readonly #fns: Map<string, Fn>
  /** A function that was removed comes back under a new ID. */
  readonly #newIds = new Map<string, string>()
  readonly #removals: ObjectCommand[] = []
  readonly #writes: ObjectCommand[] = []
  readonly #removedTriggerIds = new Set<string>()

  /**
   * `deploys` follow each other, and begin with the newest. With `keepsSwitches`, a function stays
   * at a version that somebody has switched it to since.
   */
  constructor(deps: Deps, app: App, deploys: readonly DeployRecord[], keepsSwitches = false) {
    this.#keepsSwitches = keepsSwitches
    this.#deps = deps
    this.#app = app
    this.#deploys = deploys
    this.#number = deploys[0]?.number ?? 0
    this.#atMs = deps.clock.nowMs()
    const stored = deps.state.fns({ appId: app.id }, { after: '', limit: 2 ** 31 - 1 })
    this.#fns = new Map(stored.map(fn => [fn.name, fn]))
    const changes = combineChanges(deploys.map(one => deps.state.deployChanges(app.id, one.number)))
    const { before, after } = changes.app ?? {}
    if (before && after) this.#revertApp(before, after)
    for (const change of changes.fns) this.#planFn(change)
    if ((after && !before) || (stored.length > 0 && this.#fns.size === 0))
      throw impossible(
        `${app.name} ${nothingBeforeText} deploy ${deploys.at(-1)?.number}; ` +
          `to take it offline: fnd stop ${shellWord(app.name)}`,
      )
    for (const change of changes.triggers) this.#planTrigger(change)
    for (const step of this.#writes) if (step.type === 'trigger.create') this.#check(step.trigger)
  }

  /** Removals come first, so that addresses and volumes can move between functions. */
  get commands(): readonly ObjectCommand[] {
    return [...this.#removals, ...this.#writes]
  }

  #report(action: ProjectChange['action'], names: readonly string[], details: string[]): void {
    const kind = names.length === 0 ? 'app' : names.length === 1 ? 'function' : 'trigger'
    this.changes.push({ action, kind, name: [this.#app.name, ...names].join('/'), details })
  }

  #revert(names: readonly string[], stages: Stages<Annotations>): Reverted['values'] {
    const { values, kept } = revertValues(...stages)
    for (const { key, reason } of kept.filter(one => !one.key.startsWith('fnd-deploy/')))
      this.#report('keep', names, [`${key.replace('fnd.io/', '')} stays, because ${reason}`])
    return values
  }

  #annotationsPatch(
    names: readonly string[],
    [before, after, now]: Stages<App | Fn | Trigger>,
  ): Record<string, string> {
    const values = this.#revert(names, [before.annotations, after.annotations, now.annotations])
    return Object.fromEntries(Array.from(values, ([key, value = '""']) => [key, value]))
  }

  #revertApp(before: App, after: App): void {
    const now = this.#app
    const config = [...this.#revert([], [before.config, after.config, now.config])]
    const fieldsOf = ({ syslogUrl }: App): Annotations => ({ syslog_url: syslogUrl })
    const fields = this.#revert([], [fieldsOf(before), fieldsOf(after), fieldsOf(now)])
    const patch: AppPatch = {
      // A patch with config would begin the failed rollouts of all services again.
      ...(config.length > 0 && {
        config: Object.fromEntries(config.map(([name, value = '']) => [name, value])),
        emptyConfig: config.filter(([, value]) => value === '').map(([name]) => name),
      }),
      ...(fields.size > 0 && { syslogUrl: before.syslogUrl }),
      annotations: this.#annotationsPatch([], [before, after, now]),
    }
    const wanted = patchedApp(now, patch)
    if (Bun.deepEquals(now, wanted)) return
    this.#writes.push({ type: 'app.update', id: now.id, atMs: this.#atMs, patch })
    this.#report('update', [], differences(now, wanted))
  }

  #planFn({ before, after }: RecordedChange<RecordedFn>): void {
    const name = (before ?? after)?.fn.name ?? ''
    const now = this.#fns.get(name)
    if (before === undefined) {
      if (now !== undefined) this.#removeFn(now, after)
    } else if (after === undefined) {
      if (now === undefined) this.#recreateFn(before.fn)
      else this.#report('keep', [name], ['stays, because it was created again afterwards'])
    } else if (now === undefined)
      this.#report('keep', [name], ['was removed afterwards, and does not come back'])
    else if (this.#keepsSwitches && this.#deps.state.currentVersion(now).number !== after.version)
      this.#keepSwitch(name)
    else this.#revertFn(before, after, now)
  }

  #keepSwitch(name: string): void {
    this.keptSwitches.push(name)
    this.#report('keep', [name], ['stays, because its version was changed afterwards'])
  }

  /** Secrets that were set by hand wait for the function's next deploy. */
  #removeFn(fn: Fn, added: RecordedFn | undefined): void {
    const { state, ids } = this.#deps
    const { appId, id, name } = fn
    const deployed = deployedSecretsOf(added?.fn)
    const isDeployed = (one: Secret) =>
      deployed.includes(one.name) && added?.secretIds?.includes(identityOfSealed(one.sealed))
    const own = state.secrets({ appId, fnId: id }).filter(one => !isDeployed(one))
    this.#fns.delete(name)
    this.#removals.push({ type: 'fn.delete', id })
    if (own.length > 0)
      this.#writes.push({ type: 'secrets.prepare', name, ...this.#copySecrets(own, ids.next()) })
    this.#report('delete', [name], [])
    this.warnings.push(
      `warning: this removes ${this.#app.name}/${name}, which deploy ${this.#number} added`,
    )
  }

  #recreateFn(former: Fn): void {
    const { state } = this.#deps
    const { appId, name } = former
    const { id } = fnStampFrom(this.#deps, { app_id: appId, name })
    const fn = { ...former, id, createdMs: this.#atMs, updatedMs: this.#atMs }
    const setSince = state.secrets({ appId, fnId: id }).map(one => one.name)
    const secrets = this.#deploys
      .flatMap(({ number }) => state.removedSecrets(appId, number))
      .filter(one => one.fnId === former.id && !setSince.includes(one.name))
    this.#fns.set(name, fn)
    this.#newIds.set(former.id, id)
    this.#writes.push({ type: 'fn.create', fn })
    if (secrets.length > 0)
      this.#writes.push({ type: 'secrets.update', ...this.#copySecrets(secrets, id) })
    this.#report('create', [name], [])
  }

  /** A ciphertext is bound to the ID of its function. */
  #copySecrets(secrets: readonly Secret[], fnId: string): Omit<SecretsCommand, 'type'> {
    const { secrets: box } = this.#deps
    const scope = { appId: this.#app.id, fnId }
    const set = secrets.map(one => {
      const value = box.open(one.sealed, ownerOfSecret(one, one.name))
      if (value === undefined)
        throw impossible(`this node cannot decrypt the secret ${one.name}; see: fnd doctor`)
      return [one.name, box.seal(value, ownerOfSecret(scope, one.name))]
    })
    return { ...scope, atMs: this.#atMs, set: Object.fromEntries(set), unset: [] }
  }

  #revertFn(before: RecordedFn, after: RecordedFn, now: Fn): void {
    const { state } = this.#deps
    const { id, name } = now
    const atMs = this.#atMs
    const version = this.#formerVersion(before, after, now)
    // What belongs to a version comes from that, and only the other settings from the record.
    const inVersion = (fn: Fn): Fn => (version ? asVersion(fn, version) : fn)
    const former = version ? served({ app: this.#app, ...before }).fn : before.fn
    const annotations = this.#annotationsPatch(
      [name],
      [inVersion(former), inVersion(after.fn), inVersion(now)],
    )
    const secrets = version && secretsStepOf(state, now, version.number, atMs)
    const switches = version && (!version.isCurrent || version.percent < 100 || secrets)
    if (!switches && Object.keys(annotations).length === 0) return
    const wanted = patchedFn(inVersion(now), { annotations })
    // The former version of a seed has done its work, even if the new one has failed.
    const finishedAt = before.fn.annotations[finishedMarker]
    if (finishedAt !== undefined && state.rollout(id) === undefined)
      annotations[finishedMarker] = finishedAt
    if (switches)
      this.#writes.push({
        type: 'fn.traffic',
        id,
        atMs,
        shares: [{ version: version.number, percent: 100 }],
      })
    this.#writes.push({ type: 'fn.update', id, atMs, patch: { annotations } })
    if (secrets) this.#writes.push(secrets)
    this.#report(
      'update',
      [name],
      [
        ...(switches ? [`back to v${version.number}`] : []),
        ...differences(now, wanted),
        ...Object.keys(secrets?.set ?? {}).map(one => `secret ${one} restored`),
        ...(secrets?.unset ?? []).map(one => `secret ${one} removed`),
      ],
    )
    const warning = olderImageWarning(this.#app.name, now, wanted)
    if (warning !== undefined) this.warnings.push(warning)
  }

  /** Undefined if the deploy changed only settings that all versions share. */
  #formerVersion(before: RecordedFn, after: RecordedFn, now: Fn): Version | undefined {
    if (!hasNewVersion(before, after)) return undefined
    const kept = now.id === before.fn.id ? this.#deps.state.versions(now) : []
    const version = kept.find(one => one.number === before.servedVersion)
    if (version !== undefined) return version
    throw impossible(
      `deploy ${this.#number} cannot be undone, because the version that ` +
        `${this.#app.name}/${now.name} had before it is no longer kept; deploy the earlier files`,
    )
  }

  #planTrigger({ before, after }: RecordedChange<Trigger>): void {
    const recorded = before ?? after
    if (recorded === undefined) return
    const now = this.#deps.state.trigger(recorded.id)
    const fnId = now?.fnId ?? this.#newIds.get(recorded.fnId) ?? recorded.fnId
    const fn = this.#fns.values().find(one => one.id === fnId)
    const names = [fn?.name ?? '', recorded.name]
    if (fn === undefined) this.#removedTriggerIds.add(recorded.id)
    else if (before && after && now) this.#revertTrigger(names, [before, after, now])
    else if (!before && now) {
      this.#removeTrigger(now)
      this.#report('delete', names, addressesOf(now))
    } else if (!after && !now) {
      this.#writes.push({ type: 'trigger.create', trigger: { ...recorded, fnId } })
      this.#report('create', names, addressesOf(recorded))
    }
  }

  #revertTrigger(names: readonly string[], stages: Stages<Trigger>): void {
    const [before, after, now] = stages
    const fieldsOf = ({ name, source }: Trigger): Annotations => ({ name, source })
    const fields = this.#revert(names, [fieldsOf(before), fieldsOf(after), fieldsOf(now)])
    const annotations = this.#annotationsPatch(names, stages)
    const wanted = patchedTrigger(now, { ...Object.fromEntries(fields), annotations })
    if (Bun.deepEquals(now, wanted)) return
    // The trigger is created again under the same ID, so that two of them can swap addresses.
    this.#removeTrigger(now)
    this.#writes.push({ type: 'trigger.create', trigger: { ...wanted, updatedMs: this.#atMs } })
    this.#report('update', names, differences(now, wanted))
  }

  #removeTrigger({ id }: Trigger): void {
    this.#removedTriggerIds.add(id)
    this.#removals.push({ type: 'trigger.delete', id })
  }

  /** Another trigger may have taken an address since the deploy gave it up. */
  #check(trigger: Trigger): void {
    const clash = this.#deps.state.addressClash(trigger, this.#removedTriggerIds)
    if (clash === 'source')
      throw impossible(`another trigger now uses ${trigger.source}; remove it with fnd triggers rm`)
    if (clash !== undefined) throw impossible(hostClashMessage(this.#deps, clash))
    checkHostClaim(this.#deps, trigger)
  }
}

function addressesOf({ source, annotations }: Trigger): string[] {
  return [source, ...hostsOf(annotations).map(({ name, path }) => name + path)]
}

export function impossible(message: string): FndError {
  return new FndError('rollback-impossible', { message })
}
