/** Builds audit records, and writes those that have no change to travel with. */

import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/time/clock.ts'
import type { Config } from '../../config/config.ts'
import { Callers, forwardedNames } from '../../gateway/forwarded.ts'
import { clientAddress, type HttpRequest } from '../../http/server/request.ts'
import { commitHeader, commitPattern } from '../../model/access.ts'
import { type Audit, auditVersion } from '../../store/state/kinds/access/audit.ts'
import type { State } from '../../store/state/state.ts'
import type { Identity } from '../auth.ts'
import type { Description } from './summary.ts'

export interface AuditorDeps {
  readonly config: Pick<Config, 'audit' | 'proxies'>
  readonly state: State
  readonly clock: Clock
  readonly log: Logger
  readonly nodeId: number
}

const refusalsMax = 10
const refusalWindowMs = 60_000
const nameLengthMax = 255
const summaryLengthMax = 1000

interface RefusalWindow {
  startMs: number
  count: number
  omitted: number
}

export class Auditor {
  readonly #deps: AuditorDeps
  readonly #callers: Callers
  /** By token, whose rows are replaced when one is created or revoked. */
  readonly #refusals = new WeakMap<object, RefusalWindow>()

  constructor(deps: AuditorDeps) {
    const { isTrusted: isProxy, headers: proxyHeaders } = deps.config.proxies
    this.#deps = deps
    this.#callers = new Callers({ isProxy, proxyHeaders, publicUrl: '' }, clientAddress)
  }

  /** False only far below the floor, where `fnd nodes rm` must work without a record. */
  get isOn(): boolean {
    return this.#deps.state.clusterVersion() >= auditVersion
  }

  /** Throws `FndError` if the request has a malformed commit. */
  auditOf(request: HttpRequest, identity: Identity, action: string, what: Description): Audit {
    const commit = request.headers.get(commitHeader) ?? undefined
    if (commit !== undefined && !commitPattern.test(commit)) {
      const message = 'Fnd-Git-Commit must be 7 to 64 hex digits, optionally followed by -dirty'
      throw new FndError('invalid-field', { field: 'Fnd-Git-Commit', message })
    }
    return {
      ...this.#recordOf(request, identity, action, what),
      tokenId: identity.token?.id ?? identity.adminTokenId,
      commit,
    }
  }

  /** Writes in the background. A token that is refused in a loop must not displace the log. */
  recordRefusal(request: HttpRequest, identity: Identity, what: Description): void {
    const { clock } = this.#deps
    if (identity.token === undefined) return
    const nowMs = clock.monotonicMs()
    const window = this.#refusals.getOrInsert(identity.token, {
      startMs: nowMs,
      count: 0,
      omitted: 0,
    })
    if (nowMs - window.startMs >= refusalWindowMs)
      Object.assign(window, { startMs: nowMs, count: 0 })
    if (window.count === refusalsMax) {
      window.omitted += 1
      return
    }
    const before = window.omitted === 0 ? '' : ` (after ${window.omitted} unrecorded refusals)`
    Object.assign(window, { count: window.count + 1, omitted: 0 })
    const summary = what.summary + before
    const audit = this.#recordOf(request, identity, 'refused', { ...what, summary })
    void this.#write(audit)
  }

  /** The outcome is recorded even if the token has been revoked since the first record. */
  recordOutcome({ tokenId: _, ...first }: Audit, summary: string): Promise<void> {
    const atMs = this.#deps.clock.nowMs()
    return this.#write({ ...first, atMs, summary: shorten(summary, summaryLengthMax) })
  }

  async #write(audit: Audit): Promise<void> {
    const { state, log } = this.#deps
    await state.propose({ type: 'audit.record', audit }).catch(error => {
      if (!(error instanceof FndError)) throw error
      log.warn({ audit, reason: error.message }, 'cannot write an audit record')
    })
  }

  #recordOf(request: HttpRequest, { name }: Identity, action: string, what: Description): Audit {
    const { config, clock, nodeId } = this.#deps
    return {
      atMs: clock.nowMs(),
      actor: name,
      address: shorten(this.#addressOf(request), 64),
      nodeId,
      action,
      app: shorten(what.app, nameLengthMax),
      object: shorten(what.object, nameLengthMax),
      summary: shorten(what.summary, summaryLengthMax),
      ...config.audit,
    }
  }

  #addressOf(request: HttpRequest): string {
    const peer = this.#callers.addressOf(request)
    if (this.#deps.config.proxies.isTrusted?.(peer) !== true) return peer
    const received = forwardedNames.map(name => [name, request.headers.get(name) ?? undefined])
    return this.#callers.of(request, '', Object.fromEntries(received)).address ?? peer
  }
}

function shorten(text: string, lengthMax: number): string {
  return text.length <= lengthMax ? text : `${text.slice(0, lengthMax - 1)}…`
}
