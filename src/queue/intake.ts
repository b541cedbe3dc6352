/** Takes calls into the queue, on any node. Single calls that come together share an entry. */

import { type ErrorCode, FndError } from '../errors.ts'
import type { Content, FileRef, KeepResult, NewCall, QueueLimit } from '../store/queue/commands.ts'
import type { Fn } from '../store/state/objects.ts'
import type { QueueMetrics } from '../watch/queue-metrics.ts'
import { Batcher, inlineBytes } from './batcher.ts'
import { type Contents, noBytes } from './contents.ts'
import { encodeHead, payloadOf } from './envelope.ts'
import { policyOf } from './policy.ts'
import type { LeaderPort, Receipt } from './ports.ts'
import { unstamped } from './remote.ts'
import type { Schedule } from './schedule.ts'

export interface CallOptions {
  readonly dueMs?: number | undefined
  readonly orderKey?: string | undefined
  readonly idempotencyKey?: string | undefined
  readonly callback?: string | undefined
}

export interface Submission {
  readonly fn: Fn
  readonly routeId?: string | undefined
  /** Header lines for the function, each ended by `\r\n`. */
  readonly lines: string
  readonly body: Uint8Array | AsyncIterable<Uint8Array>
  readonly options: CallOptions
}

export interface Accepted {
  readonly id: string
  readonly receipt: Omit<Receipt, 'result'>
}

export interface IntakeParts {
  readonly leader: Pick<LeaderPort, 'commit'>
  readonly contents: Contents
  readonly newId: () => string
  readonly preview: (call: NewCall) => KeepResult
  readonly metrics: QueueMetrics
}

interface Pending extends PromiseWithResolvers<Accepted> {
  readonly call: NewCall
}

/** Calls that wait for the leader, in bytes; each counts for some more than its request. */
const pendingBytesMax = 64 * 2 ** 20
const pendingCallBytes = 4096
/** Long enough for an election, and for a new cluster to agree on its version. */
const patienceMs = 5000
const retryMs = 50
const unsent: readonly ErrorCode[] = [
  'no-leader',
  'peer-unreachable',
  'cluster-busy',
  'upgrade-pending',
]
const unanswered: readonly ErrorCode[] = ['outcome-unknown', 'peer-outcome-unknown']

export class Intake {
  readonly #parts: IntakeParts
  readonly #singles = new Batcher<Pending>(
    batch => this.#keepSingles(batch),
    ({ call }) => inlineBytes(call.request),
  )
  #pendingBytes = 0

  constructor(parts: IntakeParts) {
    this.#parts = parts
  }

  /** Resolves when the call is on the disks of a majority. Rejects with `FndError`. */
  async submit(submission: Submission): Promise<Accepted> {
    const call = await this.#callOf(submission)
    const bytes = this.#reserve([call])
    const { promise, resolve, reject } = Promise.withResolvers<Accepted>()
    this.#singles.add({ call, promise, resolve, reject })
    try {
      return await promise
    } finally {
      this.#pendingBytes -= bytes
    }
  }

  /** All or none. */
  async submitAll(submissions: readonly Submission[]): Promise<readonly Accepted[]> {
    const calls: NewCall[] = []
    for (const submission of submissions) calls.push(await this.#callOf(submission))
    const bytes = this.#reserve(calls)
    try {
      const receipt = await this.#keep(calls)
      const result = receipt.result as KeepResult
      if (!result.ok) throw this.#refusal(result.reason, `call ${result.call + 1}: `)
      return result.calls.map(({ id }) => ({ id, receipt }))
    } finally {
      this.#pendingBytes -= bytes
    }
  }

  /** The start of a schedule at `atMs` is kept once, however often it is asked for. */
  start(fn: Fn, { name, body: given }: Schedule, atMs?: number): Promise<Accepted> {
    const { type, body } = payloadOf(given)
    const time = new Date(atMs ?? Date.now()).toISOString()
    const lines = `content-type: ${type}\r\nfnd-schedule: ${name}\r\nfnd-scheduled-at: ${time}\r\n`
    // No caller's key has a line feed in it.
    const idempotencyKey = atMs === undefined ? undefined : `${name}\n${time}`
    return this.submit({ fn, lines, body, options: { idempotencyKey } })
  }

  #refusal(reason: QueueLimit | 'key-reused', where: string): FndError {
    this.#parts.metrics.refused(reason)
    return refusal(reason, where)
  }

  #reserve(calls: readonly NewCall[]): number {
    if (this.#pendingBytes > pendingBytesMax) throw new FndError('write-overload')
    let bytes = 0
    for (const { request } of calls) bytes += pendingCallBytes + inlineBytes(request)
    this.#pendingBytes += bytes
    return bytes
  }

  async #callOf({ fn, routeId, lines, body, options }: Submission): Promise<NewCall> {
    const { contents, newId, preview } = this.#parts
    const { dueMs = 0, orderKey, idempotencyKey: key, callback } = options
    contents.mustFit(0)
    const head = encodeHead(lines, { callback, routeId })
    const callOf = (request: Content): NewCall => ({
      id: newId(),
      fnId: fn.id,
      dueMs,
      orderKey: orderKey === undefined ? '' : digest(orderKey),
      idempotency: key === undefined ? undefined : idempotencyOf(fn, key, lines, request),
      request,
      waitingMax: policyOf(fn.annotations).waitingMax,
    })
    // A file that the leader refuses would stay on all disks until it is collected.
    const check = (file: FileRef) => {
      const result = preview(callOf({ head, body: noBytes, file }))
      if (!result.ok) throw this.#refusal(result.reason, '')
    }
    return callOf(await contents.store(head, body, check))
  }

  async #keepSingles(batch: readonly Pending[]): Promise<void> {
    try {
      const receipt = await this.#keep(batch.map(({ call }) => call))
      const result = receipt.result as KeepResult
      if (result.ok)
        for (const [at, { id }] of result.calls.entries()) batch[at]?.resolve({ id, receipt })
      else if (batch.length === 1) throw this.#refusal(result.reason, '')
      // An entry is kept whole or not at all, and one caller's refusal is not another's.
      else await Promise.all(batch.map(one => this.#keepSingles([one])))
    } catch (error) {
      for (const { reject } of batch) reject(error)
    }
  }

  /** Safe to repeat while leaders change, because the queue knows a call by its id. */
  async #keep(calls: readonly NewCall[]): Promise<Receipt> {
    const endMs = performance.now() + patienceMs
    for (let mayBeKept = false; ; await Bun.sleep(retryMs)) {
      try {
        const receipt = await this.#parts.leader.commit({ type: 'keep', ...unstamped, calls })
        if ((receipt.result as KeepResult).ok) this.#parts.metrics.accepted += calls.length
        return receipt
      } catch (cause) {
        if (!(cause instanceof FndError)) throw cause
        const isUnanswered = unanswered.includes(cause.code)
        mayBeKept ||= isUnanswered
        if ((isUnanswered || unsent.includes(cause.code)) && performance.now() < endMs) continue
        const detail = 'send it again with the same Idempotency-Key'
        throw mayBeKept ? new FndError('outcome-unknown', { detail, cause }) : cause
      }
    }
  }
}

/** Method, path and body make a request the same; the host is that of whichever node it came to. */
function idempotencyOf(fn: Fn, key: string, lines: string, { body, file }: Content) {
  const target = /fn-http-method: (.*)\r\nfn-http-request-url: \w+:\/\/[^/]*(.*)/.exec(lines)
  const request = digest(`${target?.[1]} ${target?.[2]} ${file?.hash ?? digest(body)}`)
  return { key: digest(`${fn.id} ${key}`), request }
}

function digest(value: string | Uint8Array): string {
  return Bun.CryptoHasher.hash('sha256', value, 'base64url').slice(0, 24)
}

const limitTexts: Readonly<Record<QueueLimit, string>> = {
  'function-full': 'too many calls of this function wait (fnd.io/max-waiting)',
  'queue-full': 'too many calls wait (FND_QUEUE_MAX_CALLS)',
  'bytes-full': 'waiting and failed calls take too many bytes (FND_QUEUE_MAX_BYTES)',
  'idempotency-full': 'too many idempotency keys are in use (FND_QUEUE_MAX_KEYS)',
}

export function refusal(reason: QueueLimit | 'key-reused', where = ''): FndError {
  if (reason !== 'key-reused')
    return new FndError('queue-full', { detail: where + limitTexts[reason] })
  const detail = `${where}method, path or body differ`
  return new FndError('idempotency-key-reused', { field: 'Idempotency-Key', detail })
}
