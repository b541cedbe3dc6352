/**
 * Sends the cluster's warnings to its webhook.
 *
 * The leader is the sender, or without a leader the lowest id among the nodes that reach each
 * other. At each check it passes the warnings of `fnd status` to the pure `decide`, and posts those
 * that are to be reported as begun or ended. A failed post is repeated with backoff. What was
 * delivered is stored in the replicated state, so that the next sender does not repeat it. Until
 * the cluster can store it, it stays in a file of the sender (`unsaved.ts`).
 */

import { FndError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import * as is from '../base/shape.ts'
import { backoffMs } from '../base/time/backoff.ts'
import type { Clock } from '../base/time/clock.ts'
import { inBody, nothing } from '../cluster/link/formats.ts'
import { type GatherResult, type PeerEndpoint, PeerMethod } from '../cluster/link/peer-method.ts'
import type { Warning } from '../model/warnings/health.ts'
import {
  isDelivery,
  type News,
  type Webhook,
  webhookUrlOwner,
  withDelivery,
} from '../model/warnings/webhook.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { State } from '../store/state/state.ts'
import type { WireWebhook } from '../wire/operations/webhook.ts'
import { decide, type Track } from './decide.ts'
import { type Message, messageOf, type Sender, testMessageOf, wireAlertOf } from './message.ts'
import { post } from './post.ts'
import { UnsavedDeliveries } from './unsaved.ts'

export interface NotifierDeps {
  readonly endpoint: PeerEndpoint
  readonly state: State
  readonly secrets: SecretBox
  readonly clock: Clock
  readonly log: Logger
  readonly dataDir: string
  readonly sender: Sender
  /** 0 if there is none. */
  readonly leaderId: () => number
  /** The warnings of `fnd status`. */
  readonly warnings: () => Promise<readonly Warning[]>
  /** Fires before the store closes. */
  readonly closing: AbortSignal
}

const isReport = is.object({ unsaved: is.array(isDelivery), failure: is.optional(is.text) })
const reportMethod = new PeerMethod('webhook.report', {
  request: nothing({}),
  response: inBody(isReport),
})

const retryMsMin = 5000
const retryMsMax = 60_000
/** A longer gap between two checks says nothing about the warnings during it. */
const elapsedMsMax = 15_000

/** What a node knows while it is the one that sends to this URL. */
interface Watch {
  readonly setMs: number
  tracks: readonly Track[]
  checkedMs: number
  failure: { readonly reason: string; readonly count: number; readonly atMs: number } | undefined
}

export class Notifier {
  readonly #deps: NotifierDeps
  readonly #unsaved: UnsavedDeliveries
  readonly #gather: (request: undefined) => Promise<GatherResult<is.Infer<typeof isReport>>>
  #watch: Watch | undefined

  constructor(deps: NotifierDeps) {
    this.#deps = deps
    this.#unsaved = new UnsavedDeliveries(deps.dataDir, deps.log)
    this.#gather = reportMethod.share(deps.endpoint, () => ({
      unsaved: this.#unsaved.all,
      failure: this.#failure(),
    }))
  }

  /** Checks must not overlap. */
  async check(): Promise<void> {
    const { state, leaderId, closing } = this.#deps
    // A cluster that was restored for a drill must not speak for the real one.
    if (this.#isSender() && !state.isQueuePaused()) await this.#observe()
    else this.#watch = undefined
    if (!closing.aborted && leaderId() !== 0) await this.#unsaved.save(state)
  }

  /** Returns why the message was not delivered. */
  test(): Promise<string | undefined> {
    const webhook = this.#deps.state.webhook()
    if (webhook === undefined) throw new FndError('webhook-not-set')
    return this.#post(webhook, testMessageOf(this.#deps.sender))
  }

  async describe(): Promise<WireWebhook> {
    const { webhook, failure } = await this.#survey()
    const timeOf = (ms = 0) => (ms === 0 ? null : new Date(ms).toISOString())
    return {
      is_set: webhook !== undefined,
      is_paused: this.#deps.state.isQueuePaused(),
      set_at: timeOf(webhook?.setMs),
      delivered_at: timeOf(webhook?.deliveredMs),
      failure: failure ?? null,
      reported: webhook?.reported.map(wireAlertOf) ?? [],
    }
  }

  warnings(): Warning[] {
    const reason = this.#failure()
    if (reason === undefined) return []
    const message = `the webhook does not get its messages: ${reason}`
    const hint = 'fnd keeps trying; check the receiver, or replace it with: fnd webhook set'
    return [{ code: 'webhook-failing', message, hint, expected: true }]
  }

  #failure(): string | undefined {
    const { failure, setMs } = this.#watch ?? {}
    return failure && setMs === this.#deps.state.webhook()?.setMs ? failure.reason : undefined
  }

  /** The leader sends. Without one, the first of the nodes that reach each other does. */
  #isSender(): boolean {
    const { nodeId, peers } = this.#deps.endpoint
    const leaderId = this.#deps.leaderId()
    if (leaderId !== 0) return leaderId === nodeId
    return !peers.states().some(({ id, isConnected }) => isConnected && id < nodeId)
  }

  /** The stored webhook, with the deliveries that reachable nodes could not store yet. */
  async #survey(): Promise<{ webhook: Webhook | undefined; failure: string | undefined }> {
    const { state, closing } = this.#deps
    const reports = (await this.#gather(undefined)).responses.map(({ value }) => value)
    const stored = closing.aborted ? undefined : state.webhook()
    return {
      webhook: stored && reports.flatMap(({ unsaved }) => unsaved).reduce(withDelivery, stored),
      failure: reports.find(({ failure }) => failure !== undefined)?.failure,
    }
  }

  async #observe(): Promise<void> {
    const { clock, leaderId } = this.#deps
    const warnings = await this.#deps.warnings()
    const { webhook } = await this.#survey()
    if (webhook === undefined) return
    const { setMs, reported } = webhook
    const checkedMs = clock.monotonicMs()
    if (this.#watch?.setMs !== setMs)
      this.#watch = { setMs, checkedMs, tracks: [], failure: undefined }
    const watch = this.#watch
    const { tracks, news } = decide(watch.tracks, {
      warnings,
      reported,
      hasLeader: leaderId() !== 0,
      elapsedMs: Math.min(checkedMs - watch.checkedMs, elapsedMsMax),
      nowMs: clock.nowMs(),
    })
    watch.tracks = tracks
    watch.checkedMs = checkedMs
    if (news.began.length + news.ended.length === 0) watch.failure = undefined
    else await this.#deliver(webhook, news, watch)
  }

  async #deliver(webhook: Webhook, news: News, watch: Watch): Promise<void> {
    const { clock, sender, log } = this.#deps
    const { failure, checkedMs } = watch
    if (failure && checkedMs < failure.atMs + backoffMs(failure.count, retryMsMin, retryMsMax))
      return
    const reason = await this.#post(webhook, messageOf(sender, news))
    if (reason === undefined) {
      watch.failure = undefined
      return this.#unsaved.add({ ...news, setMs: webhook.setMs, sentMs: Math.floor(clock.nowMs()) })
    }
    if (reason !== failure?.reason) log.warn({ reason }, 'cannot send to the webhook; retrying')
    watch.failure = { reason, count: (failure?.count ?? 0) + 1, atMs: checkedMs }
  }

  async #post({ sealed }: Webhook, message: Message): Promise<string | undefined> {
    const url = this.#deps.secrets.open(sealed, webhookUrlOwner)
    if (url === undefined) return 'secrets.key cannot decrypt its URL'
    return post(url, message, this.#deps.closing)
  }
}
