/**
 * An `AdminRequest` is one authenticated request to the admin API. It knows the caller's rights,
 * and is the only way in which a handler can change the state.
 */

import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { Config } from '../../config/config.ts'
import { deployAgeHeader, includesRole, type Role } from '../../model/access.ts'
import type { DeployMark } from '../../model/deploys/mark.ts'
import { storedHashesOf } from '../../model/images/stored-image.ts'
import type { Fn } from '../../model/objects.ts'
import {
  confirmRestartsPreference,
  type Notice,
  noticesPreference,
} from '../../model/warnings/notices.ts'
import type { RolloutService } from '../../rollout/service.ts'
import type { Outcome } from '../../store/state/applied.ts'
import { type Command, mapSteps, type ObjectCommand, stepsIn } from '../../store/state/commands.ts'
import type { Audit } from '../../store/state/kinds/access/audit.ts'
import type { State } from '../../store/state/state.ts'
import {
  type AppState,
  readApp,
  type Stored,
  type Transition,
  transitionsOf,
} from '../../store/state/transition.ts'
import type { DiscardReview, EndedProcesses } from '../../volumes/outside/discard-review.ts'
import { endingsOf } from '../../volumes/outside/endings.ts'
import type { WireDiscard } from '../../wire/services.ts'
import type { Identity } from '../auth.ts'
import { deployIdOf } from '../deploy/deploy-id.ts'
import { overlapWarnings } from '../deploy/overlaps.ts'
import { yieldIfLarge } from '../large-changes.ts'
import { RequestRollouts } from '../request-rollouts.ts'
import type { Auditor } from './auditor.ts'
import { withWholeHosts } from './host-reach.ts'
import { prefers, withNotices } from './notices.ts'
import {
  whyAdminOnly,
  whyForeignCode,
  whyOutside,
  whyPortNeedsAdmin,
  withoutAdminSettings,
} from './reach.ts'
import { RecordedWork } from './recorded-work.ts'
import {
  notFoundCodes,
  type Owners,
  type Reference,
  type RequestParts,
  referencesOf,
  targetOf,
} from './scope.ts'
import { type Description, describeCommand, noDescription } from './summary.ts'
import type { Rule } from './table.ts'

export interface AdminRequestDeps extends Owners, Stored {
  readonly config: Pick<Config, 'allowHost'>
  readonly state: State
  readonly auditor: Auditor
  readonly log: Logger
  readonly rollouts: RolloutService
  readonly rules: Rules
  readonly discards?: Pick<DiscardReview, 'review' | 'databases'> | undefined
}

/** The rules for changes. The methods throw `FndError` to refuse a change. */
export interface Rules {
  /** Applies the settings that the server derives from the resulting state. */
  complete(command: Command, all: readonly Transition[]): Command
  checkLimits(all: readonly Transition[]): void
  /** `review` includes this check of what the nodes must open, close or have for the change. */
  checkNodes(all: readonly Transition[], author: Pick<AdminRequest, 'sees'>): Promise<void>
  /** Returns the notices for the change's author, and the steps that must be added to it. */
  review(
    all: readonly Transition[],
    author: Pick<AdminRequest, 'asksFirst' | 'sees' | 'deployMark'>,
  ): Promise<[Notice[], ObjectCommand[]]>
  /** One notice for each database that the change restarts. */
  restartsOf(all: readonly Transition[]): Notice[]
  /** What a dry run says of the change's effects on data and databases. */
  preview(all: readonly Transition[]): Notice[]
  /** The warnings that depend on the nodes, and so can arise without a change. */
  reviewUnchanged(app: AppState): Promise<Notice[]>
}

export class AdminRequest {
  readonly identity: Identity
  readonly rule: Rule
  /** The body is added once it is parsed. */
  parts: RequestParts
  /** While this is set, the request's changes are a part of a deploy or a rollback. */
  deployMark: DeployMark | undefined
  /** Set if the route's rule has `firstRecord`. The guard records an error that is thrown. */
  work: RecordedWork | undefined
  readonly rollouts: RequestRollouts
  readonly #deps: AdminRequestDeps
  readonly #route: string
  readonly #notices: Notice[] = []
  readonly #startedMs = performance.now()
  #hasAnnouncedRestarts = false

  constructor(
    deps: AdminRequestDeps,
    identity: Identity,
    rule: Rule,
    route: string,
    parts: RequestParts,
  ) {
    this.#deps = deps
    this.identity = identity
    this.rule = rule
    this.#route = route
    this.parts = parts
    this.rollouts = new RequestRollouts(deps.rollouts, parts.request)
  }

  /** The name of the app that the caller is limited to; undefined if there is no limit. */
  get app(): string | undefined {
    return this.identity.token?.app || undefined
  }

  /** The id of that app; `''`, which no app has, while it does not exist. */
  get appId(): string | undefined {
    const { app: name } = this
    return name && (this.#deps.state.apps({ name }, { after: '', limit: 1 })[0]?.id ?? '')
  }

  has(role: Role): boolean {
    return includesRole(this.identity.role, role)
  }

  /** Whether a list may show this app. */
  sees(appName: string): boolean {
    return this.app === undefined || this.app === appName
  }

  /** Throws `FndError` unless the caller has the role. */
  requireRole(role: Role, what = 'this request'): void {
    if (this.has(role)) return
    throw this.#refuse(`has the role ${this.identity.role}, and ${what} needs ${role}`)
  }

  /** Records a refusal, and returns its error. `reason` must not reveal anything of other apps. */
  refuseOutside(reason: string, target?: Description, field?: 'app'): FndError {
    return this.#refuse(`is limited to the app ${this.app}, and ${reason}`, target, field)
  }

  /** Throws `FndError` unless the object belongs to the caller's app. */
  requireOwn(reference: Reference): void {
    const target = targetOf(this.#deps, reference)
    // The handler must not decide this, because it may find the object a moment later.
    if (target === undefined) throw new FndError(notFoundCodes[reference.kind])
    if (this.sees(target.app)) return
    const described = { ...target, summary: '' }
    if (reference.kind !== 'name')
      throw this.refuseOutside('this request is for another app', described)
    const reason = `this request is for the app ${target.app.slice(0, 255)}`
    throw this.refuseOutside(reason, described, 'app')
  }

  mayUseBundle(hash: string): boolean {
    return this.app === undefined || this.#deps.state.bundlesOfApp(this.app).has(hash)
  }

  /** Throws `FndError` unless the caller may run this code. */
  checkCode(fn: Fn): void {
    const images = storedHashesOf(fn).map(hash => `bundle:${hash}`)
    const reason = this.app && whyForeignCode(this.#deps.state, this.app, images)
    if (reason) throw this.refuseOutside(reason)
  }

  /** Throws `FndError` unless the caller may make this change, and its app has the memory. */
  check(command: Command): void {
    this.#deps.rules.checkLimits(this.#permitted(command))
  }

  /**
   * Rejects with `FndError` unless the change's new ports are free and permitted, and the nodes can
   * enforce its networks and have its Node.
   */
  async checkNodes(command: Command): Promise<void> {
    const all = transitionsOf(this.#deps, command)
    const what = all.map(whyPortNeedsAdmin).find(Boolean)
    if (what !== undefined) this.requireRole('admin', what)
    await this.#deps.rules.checkNodes(all, this)
  }

  /** Rejects with `FndError` if `propose` would refuse the change. */
  async review(command: Command): Promise<void> {
    await this.#deps.rules.review(this.#permitted(command), this)
  }

  /**
   * For a request of several proposals, which must not be refused halfway: judges them ahead.
   * Throws `FndError` if they restart a database, and the client wants to ask its user first.
   */
  announceRestarts(steps: readonly Command[], { isDry = false } = {}): void {
    const all = transitionsOf(this.#deps, { type: 'batch', commands: steps } as Command)
    this.#notices.push(...(isDry ? this.#deps.rules.preview(all) : this.#checkRestarts(all)))
    this.#hasAnnouncedRestarts = true
  }

  #checkRestarts(all: readonly Transition[]): Notice[] {
    const notices = this.#hasAnnouncedRestarts ? [] : this.#deps.rules.restartsOf(all)
    if (notices.length === 0 || !prefers(this.parts.request, confirmRestartsPreference))
      return notices
    throw new FndError('restarts-database', { message: notices.map(one => one.message).join('\n') })
  }

  /** For a deploy that changes no function. */
  async reviewUnchanged(appId: string): Promise<void> {
    const app = readApp(this.#deps, appId)
    if (app !== undefined) this.#notices.push(...(await this.#deps.rules.reviewUnchanged(app)))
  }

  /** The client asks its user before a database is discarded, and then repeats the request. */
  get asksFirst(): boolean {
    return prefers(this.parts.request, 'confirm-discards')
  }

  /** Rejects with `FndError` if the steps discard a database, and the client wants to ask first. */
  async checkDiscards(steps: readonly Command[]): Promise<void> {
    if (!this.asksFirst) return
    const all = transitionsOf(this.#deps, { type: 'batch', commands: steps } as Command)
    await this.#deps.discards?.review(endingsOf(all.flatMap(one => one.fns)), true)
  }

  /** For a request that ends processes without a command. Rejects with `FndError` to refuse it. */
  async reviewEnding(ended: EndedProcesses): Promise<void> {
    this.#notices.push(...((await this.#deps.discards?.review(ended, this.asksFirst)) ?? []))
  }

  /** The databases that would be lost with these processes, as far as the caller may see them. */
  async discardsOf(ended: EndedProcesses): Promise<WireDiscard[]> {
    const all = (await this.#deps.discards?.databases(ended)) ?? []
    return all.filter(one => this.sees(one.function.split('/')[0] ?? ''))
  }

  /** Returns what the command does. Throws `FndError` unless the caller may do that. */
  #permitted(command: Command): Transition[] {
    const { state } = this.#deps
    const all = transitionsOf(this.#deps, command)
    if (this.has('admin')) return all
    const what = all.map(one => whyAdminOnly(one, this.#deps.config.allowHost)).find(Boolean)
    if (what !== undefined) this.requireRole('admin', what)
    const fns = all.flatMap(one => one.fns)
    const reason = this.app && whyOutside(state, this.app, command, fns)
    if (reason) throw this.refuseOutside(reason, describeCommand(state, command))
    return all
  }

  /** Checks the change, and proposes it with its audit record. The steps in `later` follow it. */
  async propose(asked: Command, later: readonly ObjectCommand[] = []): Promise<Outcome> {
    const { state, rules } = this.#deps
    const ageMs = this.deployAgeMs()
    const given = rules.complete(asked, this.#permitted(asked))
    await yieldIfLarge(stepsIn(given))
    const transitions = this.#permitted(given)
    await yieldIfLarge(stepsIn(given))
    const [notices, added] = await rules.review(transitions, this)
    await yieldIfLarge(stepsIn(given))
    const restarts = this.#checkRestarts(transitions)
    // A notice is left out if the later steps remove its cause.
    const all = { type: 'batch', commands: [...stepsIn(given), ...later] } as Command
    const mayBeStale = notices.length > 0 && later.length > 0
    const [lasting] = mayBeStale ? await rules.review(this.#permitted(all), this) : [notices]
    const commands = [...stepsIn(given), ...added] as ObjectCommand[]
    const whole: Command = added.length === 0 ? given : { type: 'batch', commands }
    const limited = this.has('admin') ? whole : mapSteps(whole, withoutAdminSettings)
    const command =
      this.app === undefined ? limited : mapSteps(limited, step => withWholeHosts(state, step))
    // The rollback of a deploy that stored nothing has no step that would name its app.
    const audit = this.audit(stepsIn(command).length > 0 ? describeCommand(state, command) : {})
    const lockId = deployIdOf(this.parts.request)
    const outcome = await this.rollouts.propose(
      {
        ...command,
        ...(audit && { audit }),
        ...(lockId && { lockId }),
        ...(this.deployMark && { deploy: this.deployMark }),
      },
      state,
    )
    if (!outcome.ok && outcome.code === 'token-invalid') throw new FndError(outcome.code)
    if (!outcome.ok) return outcome
    const overlaps = stepsIn(command).flatMap(step => overlapWarnings(state, step, ageMs))
    const isLasting = ({ message }: Notice) => lasting.some(one => one.message === message)
    this.#notices.push(...notices.filter(isLasting), ...restarts, ...overlaps)
    // The outcome of a batch has no object, but the caller expects the function that it updated.
    if (added.length === 0 || !('id' in given)) return outcome
    return { ok: true, object: state.fn(String(given.id)) ?? null }
  }

  /** Notes the progress of a deploy without changing its app. */
  proposeMark(deploy: DeployMark): Promise<Outcome> {
    const lockId = deployIdOf(this.parts.request)
    return this.#deps.state.propose({ type: 'deploy.record', deploy, ...(lockId && { lockId }) })
  }

  /** Writes what is known of an unfinished deploy, without changing its app. */
  async proposeAttempt(
    command: Extract<Command, { type: `deploy-attempt.${string}` }>,
    audit?: Audit,
  ): Promise<void> {
    const outcome = await this.#deps.state.propose({ ...command, ...(audit && { audit }) })
    if (!outcome.ok) throw new FndError(outcome.code)
  }

  /** The age includes the client's build and upload, and the trial starts within this request. */
  deployAgeMs(): number {
    const beforeMs = Number(this.parts.request.headers.get(deployAgeHeader)) || 0
    return Math.floor(beforeMs + performance.now() - this.#startedMs)
  }

  addNotice(notice: Notice): void {
    this.#notices.push(notice)
  }

  /** For a streamed response, which writes them itself. Empty if the client expects the header. */
  takeNoticesForStream(): Notice[] {
    return prefers(this.parts.request, noticesPreference) ? this.#notices.splice(0) : []
  }

  /** Returns the response with the rollouts and the notices of the request's changes. */
  addReport(response: Response): Promise<Response> {
    this.rollouts.addHeaders(response.headers)
    return withNotices(this.parts.request, response, this.#notices)
  }

  /** The record for a change that another part proposes. Undefined while there is no audit log. */
  audit(
    what: Partial<Description> = {},
    action = (this.#singleFn() && this.rule.singleAction) ?? this.rule.action ?? this.#route,
  ): Audit | undefined {
    const { auditor } = this.#deps
    if (!auditor.isOn) return undefined
    const base = what.app === undefined ? this.#target() : noDescription
    return auditor.auditOf(this.parts.request, this.identity, action, { ...base, ...what })
  }

  /** Like `propose`, but for the admin token it returns undefined if the log cannot be written. */
  proposeIfPossible(command: Command): Promise<Outcome | undefined> {
    const describe = () => this.audit(describeCommand(this.#deps.state, command))
    return this.propose(command).catch(error => this.#continueWithoutRecord(error, describe()))
  }

  /** Writes a record in an entry of its own. Its outcome can be added through the result. */
  async record(what?: Partial<Description>, action?: string): Promise<RecordedWork> {
    const { state, auditor } = this.#deps
    const audit = this.audit(what, action)
    if (audit === undefined) return new RecordedWork(auditor, undefined)
    try {
      const outcome = await state.propose({ type: 'audit.record', audit })
      if (!outcome.ok) throw new FndError(outcome.code)
      return new RecordedWork(auditor, audit)
    } catch (error) {
      return new RecordedWork(auditor, this.#continueWithoutRecord(error, audit))
    }
  }

  /** Records the work, runs it, and adds a second record if it fails. */
  async runRecorded<T>(
    what: Partial<Description>,
    work: () => Promise<T>,
    action?: string,
  ): Promise<T> {
    const recorded = await this.record(what, action)
    try {
      return await work()
    } catch (error) {
      await recorded.failed(error)
      throw error
    }
  }

  /**
   * Throws the error, except for an admin token that is not known to be rotated: a backup is needed
   * most when the cluster has no quorum or no space.
   */
  #continueWithoutRecord(error: unknown, audit: Audit | undefined): undefined {
    if (!(error instanceof FndError) || error.code === 'token-invalid') throw error
    if (this.identity.token !== undefined) throw error
    this.#deps.log.warn({ audit, reason: error.message }, 'cannot write an audit record')
    return undefined
  }

  #refuse(reason: string, target = this.#target(), field?: 'app'): FndError {
    const { request } = this.parts
    const summary = `${request.method} ${this.#route}: the token ${reason}`
    this.#deps.auditor.recordRefusal(request, this.identity, { ...target, summary })
    const message = `The token ${this.identity.name} ${reason}`
    return new FndError('forbidden', { message, ...(field && { field }) })
  }

  /** The function of a project that stands for the deploy of a file, a directory or an image. */
  #singleFn(): { readonly name?: unknown } | undefined {
    const { is_single: isSingle, functions } = Object(this.parts.body)
    return isSingle === true && this.rule.singleAction ? Object(functions?.[0]) : undefined
  }

  /** What the request names. Only fields that are known to hold no secret are read. */
  #target(): Description {
    const [reference] = referencesOf(this.rule.scope, this.parts)
    const target = reference && targetOf(this.#deps, reference)
    const { node_id: nodeId, name } = Object(this.parts.params)
    const { name: fnName, image, fingerprint, to } = Object(this.parts.body)
    const node = nodeId ?? to
    const ownName = fnName === target?.app ? undefined : fnName
    const named = [name, this.#singleFn()?.name, ownName, image, fingerprint]
    const [other = ''] = named.filter(one => typeof one === 'string')
    const object = target?.object || (/^\d+$/.test(String(node)) ? `node ${node}` : other)
    return { app: target?.app ?? '', object, summary: '' }
  }
}
