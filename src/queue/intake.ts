/** Accepts calls into the queue, on any node. Calls that arrive together share a log entry. */

import { type ErrorCode, FndError } from '../base/errors.ts'
import { systemClock } from '../base/time/clock.ts'
import type { QueueMetrics } from '../metrics/queue-metrics.ts'
import type { Fn } from '../model/objects.ts'
import { policyOf } from '../model/queue/retry-policy.ts'
import {
  type Content,
  type EnqueuedCall,
  type EnqueueResult,
  type FileRef,
  type NewCall,
  sharesSince,
} from '../store/queue/commands.ts'
import { shareOf } from '../store/queue/shares.ts'
import type { Audit } from '../store/state/kinds/access/audit.ts'
import { Batcher, inlineBytes } from './batcher.ts'
import { type Contents, noBytes } from './contents.ts'
import { digest, encodeHead, type Instructions } from './envelope.ts'
import { idempotencyOf, type Sender, type StoredKeys } from './idempotency.ts'
import type { LeaderPort, Receipt } from './ports.ts'
import { queueRefusal, type Refusals } from './refusals.ts'
import { unstamped } from './remote.ts'

export interface CallOptions {
  readonly dueMs?: number | undefined
  readonly orderKey?: string | undefined
  /** The key of a stored call, which is known only by its digest. */
  readonly orderDigest?: string | undefined
  readonly idempotencyKey?: string | undefined
  readonly callback?: string | undefined
}

export interface Submission {
  /** Absent for the calls of schedules and of the admin API. */
  readonly sender?: Sender
  readonly fn: Fn
  readonly routeId?: string | undefined
  /** Header lines for the function, each ended by `\r\n`. */
  readonly lines: string
  readonly body: Uint8Array | AsyncIterable<Uint8Array>
  readonly options: CallOptions
  readonly instructions?: Instructions
}

export interface Accepted {
  readonly id: string
  readonly receipt: Omit<Receipt, 'result'>
}

export interface IntakeDeps {
  /** Refuses what a member with an older fnd does not support. */
  readonly leader: Pick<LeaderPort, 'commit'>
  readonly contents: Contents
  readonly newId: () => string
  readonly preview: (call: NewCall) => EnqueueResult
  readonly stored: StoredKeys
  readonly clusterVersion: () => number
  readonly refusals: Pick<Refusals, 'record'>
  readonly metrics: QueueMetrics
}

interface Pending extends PromiseWithResolvers<Accepted> {
  readonly call: NewCall
}

/** Limit of the bytes of calls waiting for the leader, and the overhead counted for each call. */
const pendingBytesMax = 64 * 2 ** 20
const pendingCallBytes = 4096
/** Long enough for an election. */
const commitTimeoutMs = 5000
const retryMs = 50
const notSentCodes: readonly ErrorCode[] = [
  'no-leader',
  'peer-unreachable',
  'cluster-busy',
  'files-copying',
]
const unknownOutcomeCodes: readonly ErrorCode[] = ['outcome-unknown', 'peer-outcome-unknown']

export class Intake {
  readonly #deps: IntakeDeps
  readonly #singles = new Batcher<Pending>({
    clock: systemClock,
    send: (batch, done) => void this.#commitSingles(batch).finally(done),
    bytesOf: ({ call }) => inlineBytes(call.request),
    keyOf: ({ call }) => call.orderKey,
  })
  #pendingBytes = 0

  constructor(deps: IntakeDeps) {
    this.#deps = deps
  }

  /** Resolves when the call is on the disks of a majority. Rejects with `FndError`. */
  async submit(submission: Submission): Promise<Accepted> {
    const call = await this.#buildCall(submission)
    const bytes = this.#reserve([call])
    const { promise, resolve, reject } = Promise.withResolvers<Accepted>()
    this.#singles.add({ call, promise, resolve, reject })
    try {
      return await promise
    } finally {
      this.#pendingBytes -= bytes
    }
  }

  /** Like `submit`, in a log entry of its own that has the record. */
  async submitAudited(submission: Submission, audit: Audit | undefined): Promise<Accepted> {
    const call = await this.#buildCall(submission)
    const receipt = await this.#commit([call], audit)
    const result = receipt.result as EnqueueResult
    if (!result.ok) throw this.#refusal(result, [call])
    return { id: (result.calls[0] as EnqueuedCall).id, receipt }
  }

  /** Enqueues all of the calls, or none. */
  async submitAll(submissions: readonly Submission[]): Promise<readonly Accepted[]> {
    const calls: NewCall[] = []
    for (const submission of submissions) calls.push(await this.#buildCall(submission))
    const bytes = this.#reserve(calls)
    try {
      const receipt = await this.#commit(calls)
      const result = receipt.result as EnqueueResult
      if (!result.ok) throw this.#refusal(result, calls, `call ${result.call + 1}: `)
      return result.calls.map(({ id }) => ({ id, receipt }))
    } finally {
      this.#pendingBytes -= bytes
    }
  }

  #refusal(
    { call: at, reason }: Extract<EnqueueResult, { ok: false }>,
    calls: readonly NewCall[],
    prefix = '',
  ): FndError {
    this.#deps.metrics.recordRefusal(reason)
    const call = calls[at] as NewCall
    if (reason !== 'key-reused') this.#deps.refusals.record(call, reason)
    return queueRefusal(reason, prefix, call.share)
  }

  #reserve(calls: readonly NewCall[]): number {
    if (this.#pendingBytes > pendingBytesMax) throw new FndError('write-overload')
    let bytes = 0
    for (const { request } of calls) bytes += pendingCallBytes + inlineBytes(request)
    this.#pendingBytes += bytes
    return bytes
  }

  async #buildCall(submission: Submission): Promise<NewCall> {
    const { fn, routeId, lines, body, options, instructions, sender } = submission
    const { contents, newId, preview, stored, clusterVersion } = this.#deps
    const { dueMs = 0, orderKey, idempotencyKey: key, callback } = options
    contents.checkFits(0)
    const head = encodeHead(lines, { callback, routeId, key: orderKey, ...instructions })
    const source = sender?.source ?? 'trusted'
    const share = clusterVersion() >= sharesSince ? shareOf(source, fn.appId) : undefined
    const callOf = (request: Content): NewCall => ({
      id: newId(),
      fnId: fn.id,
      dueMs,
      orderKey: orderKey === undefined ? (options.orderDigest ?? '') : digest(orderKey),
      idempotency:
        key === undefined
          ? undefined
          : idempotencyOf(stored, { fnId: fn.id, key, lines, request, sender, share }),
      request,
      waitingMax: policyOf(fn.annotations).waitingMax,
      share,
    })
    // A file that the leader refuses would stay on all disks until it is collected.
    const check = (file: FileRef) => {
      const call = callOf({ head, body: noBytes, file })
      const result = preview(call)
      if (!result.ok) throw this.#refusal(result, [call])
    }
    return callOf(await contents.store(head, body, { appId: fn.appId, check }))
  }

  async #commitSingles(batch: readonly Pending[]): Promise<void> {
    try {
      const calls = batch.map(({ call }) => call)
      const receipt = await this.#commit(calls)
      const result = receipt.result as EnqueueResult
      if (result.ok)
        for (const [at, { id }] of result.calls.entries()) batch[at]?.resolve({ id, receipt })
      else if (batch.length === 1) throw this.#refusal(result, calls)
      // An entry is committed whole or not at all, and one caller's refusal is not another's.
      else await Promise.all(batch.map(one => this.#commitSingles([one])))
    } catch (error) {
      // Nor is a bug that one call meets.
      const isBug = !(error instanceof FndError) || error.code === 'internal'
      if (isBug && batch.length > 1) await Promise.all(batch.map(one => this.#commitSingles([one])))
      else for (const { reject } of batch) reject(error)
    }
  }

  /** Safe to repeat while leaders change, because the queue knows a call by its id. */
  async #commit(calls: readonly NewCall[], audit?: Audit): Promise<Receipt> {
    const deadlineMs = performance.now() + commitTimeoutMs
    for (let mayBeCommitted = false; ; await Bun.sleep(retryMs)) {
      try {
        const receipt = await this.#deps.leader.commit({ type: 'keep', ...unstamped, calls, audit })
        if ((receipt.result as EnqueueResult).ok) this.#deps.metrics.accepted += calls.length
        return receipt
      } catch (cause) {
        if (!(cause instanceof FndError)) throw cause
        const isOutcomeUnknown = unknownOutcomeCodes.includes(cause.code)
        mayBeCommitted ||= isOutcomeUnknown
        if (
          (isOutcomeUnknown || notSentCodes.includes(cause.code)) &&
          performance.now() < deadlineMs
        )
          continue
        const detail = 'send it again with the same Idempotency-Key'
        throw mayBeCommitted ? new FndError('outcome-unknown', { detail, cause }) : cause
      }
    }
  }
}
