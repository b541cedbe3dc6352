/** The requests to an S3-compatible store, with their timeouts and retries. */

import { FndError } from '../../base/errors.ts'
import { trustSystemCas } from '../../base/system-cas.ts'
import { backoffMs } from '../../base/time/backoff.ts'
import type { BucketAddress, BucketCredentials } from '../../model/offsite.ts'
import { type BucketLocation, locateBucket } from './address.ts'
import { encodeStrictly, signedHeaders, type UnsignedRequest } from './signature.ts'

/** Names are relative to the prefix. All methods reject with `FndError` `offsite-failed`. */
export interface Bucket {
  readonly url: string
  /** Undefined if there is no such object. */
  get(name: string): Promise<Uint8Array | undefined>
  put(name: string, body: Uint8Array): Promise<void>
  delete(name: string): Promise<void>
  /** The sizes of the objects in a folder such as `points/`, by name. */
  list(folder: string): Promise<Map<string, number>>
  /** False if the store does not say. It knows more after a deletion, and never rejects. */
  keepsVersions(): Promise<boolean>
}

/** The bucket's lock or retention policy has refused to delete or overwrite an object. */
export class LockedError extends FndError {
  constructor(message: string) {
    super('offsite-failed', { message })
  }
}

/** The credentials are valid, but lack a permission. */
class DeniedError extends FndError {}

/** Resolves with false if the bucket's lock has refused the change. */
export async function unlessLocked(change: Promise<void>): Promise<boolean> {
  try {
    await change
    return true
  } catch (cause) {
    if (cause instanceof LockedError) return false
    throw cause
  }
}

interface StoreResponse {
  readonly status: number
  readonly headers: Headers
  readonly body: Buffer
}

interface Failure {
  readonly reason: string
  readonly kind: 'lasting' | 'denied' | 'locked' | 'passing' | 'timeout'
}

const attemptsMax = 8
/** Each one doubles the time that the next attempt gets. */
const timeoutsMax = 3
const silenceMsMax = 10_000
/** `fetch` does not show the progress of an upload, so its time depends on its size. */
const uploadBytesPerMs = 100
const skewMsMax = 60_000
const responseBytesMax = 256 * 2 ** 20
const fullPattern = /quota|(\b|storage|bucket|disk)full\b|storage cap|no space|storage limit/i
const cappedPattern = /cap exceeded/i
const lockedPattern = /object.{0,12}lock|bucket.?lock|retention|\bWORM\b|immutab|legal.?hold/i

export class S3Bucket implements Bucket {
  readonly url: string
  readonly #target: BucketAddress & BucketCredentials
  readonly #location: BucketLocation
  readonly #signal: AbortSignal
  /** How far the store's clock is ahead. It refuses a signature with a wrong time. */
  #skewMs = 0
  #hasLeftDeleteMarker = false

  constructor(target: BucketAddress & BucketCredentials, signal = new AbortController().signal) {
    this.url = target.url
    this.#target = target
    this.#location = locateBucket(target)
    this.#signal = signal
  }

  async get(name: string): Promise<Uint8Array | undefined> {
    const request = { method: 'GET', url: this.#urlOf(name) }
    try {
      const { status, body } = await this.#send(`read ${name}`, request, isDoneOrAbsent)
      return status === 404 ? undefined : body
    } catch (cause) {
      // To a key that may list only its prefix, Ceph denies access to an object that is missing.
      if (cause instanceof DeniedError && !(await this.list(name)).has(name)) return undefined
      throw cause
    }
  }

  async put(name: string, body: Uint8Array): Promise<void> {
    await this.#send(`write ${name}`, { method: 'PUT', url: this.#urlOf(name), body }, isDone)
  }

  async delete(name: string): Promise<void> {
    const request = { method: 'DELETE', url: this.#urlOf(name) }
    const { headers } = await this.#send(`delete ${name}`, request, isDoneOrAbsent)
    // The version `null` means that versioning is suspended.
    this.#hasLeftDeleteMarker =
      headers.get('x-amz-delete-marker') === 'true' && headers.get('x-amz-version-id') !== 'null'
  }

  async keepsVersions(): Promise<boolean> {
    if (this.#hasLeftDeleteMarker) return true
    // One attempt is enough, because many stores lack this request, and many credentials its right.
    const url = new URL(`${this.#location.base}?versioning=`)
    const result = await this.#attempt({ method: 'GET', url }, 1)
    return 'status' in result && textIn(String(result.body), 'Status') === 'Enabled'
  }

  async list(folder: string): Promise<Map<string, number>> {
    const { base, prefix } = this.#location
    const sizes = new Map<string, number>()
    const tokens = new Set<string>()
    for (let from = ''; ;) {
      const url = new URL(`${base}?${from}list-type=2&prefix=${encodeStrictly(prefix + folder)}`)
      const page = String((await this.#send(`list ${folder}`, { method: 'GET', url }, isList)).body)
      for (const [entry] of page.matchAll(/<Contents>.*?<\/Contents>/gs)) {
        sizes.set(textIn(entry, 'Key').slice(prefix.length), Number(textIn(entry, 'Size')))
      }
      if (textIn(page, 'IsTruncated') !== 'true') return sizes
      const token = textIn(page, 'NextContinuationToken')
      // Pruning by a part of a list would delete what the other points need.
      if (token === '' || tokens.has(token)) {
        throw this.#error(`list ${folder}`, 'the store does not continue its list')
      }
      tokens.add(token)
      from = `continuation-token=${encodeStrictly(token)}&`
    }
  }

  #urlOf(name: string): URL {
    const { base, prefix } = this.#location
    return new URL(`${base}/${(prefix + name).split('/').map(encodeStrictly).join('/')}`)
  }

  async #send(
    action: string,
    request: UnsignedRequest,
    accepts: (response: StoreResponse) => boolean,
  ): Promise<StoreResponse> {
    let timeouts = 0
    for (let attempt = 1; !this.#signal.aborted; attempt++) {
      const skewMs = this.#skewMs
      const result = await this.#attempt(request, 2 ** timeouts)
      if ('status' in result && accepts(result)) return result
      const { kind, reason } = 'status' in result ? failureOf(result, request) : result
      if (kind === 'locked') throw new LockedError(this.#error(action, reason).message)
      const hasNewTime = skewMs !== this.#skewMs
      if (kind === 'denied' && !hasNewTime)
        throw new DeniedError('offsite-failed', { message: this.#error(action, reason).message })
      if (kind === 'timeout') timeouts += 1
      const mayPass = kind !== 'lasting' || hasNewTime
      if (!mayPass || attempt === attemptsMax || timeouts === timeoutsMax) {
        throw this.#error(action, reason)
      }
      await Bun.sleep(backoffMs(attempt, 100, 3000))
    }
    throw this.#error(action, 'the work was cancelled')
  }

  async #attempt(request: UnsignedRequest, patience: number): Promise<StoreResponse | Failure> {
    const { method, url, body = null } = request
    const timeoutMs = patience * (silenceMsMax + (body?.length ?? 0) / uploadBytesPerMs)
    const timeout = new AbortController()
    const timer = setTimeout(() => timeout.abort(), timeoutMs)
    try {
      if (url.protocol === 'https:') await trustSystemCas()
      const response = await fetch(url, {
        method,
        body,
        headers: signedHeaders(request, this.#target, Date.now() + this.#skewMs),
        redirect: 'manual',
        signal: AbortSignal.any([this.#signal, timeout.signal]),
      })
      const { status, headers } = response
      if (status === 400 || status === 403) this.#adoptTime(headers)
      const chunks: Uint8Array[] = []
      let bytes = 0
      for await (const chunk of response.body ?? []) {
        timer.refresh()
        chunks.push(chunk)
        bytes += chunk.length
        if (bytes > responseBytesMax)
          return { kind: 'lasting', reason: 'the response is too large' }
      }
      return { status, headers, body: Buffer.concat(chunks) }
    } catch (cause) {
      if (timeout.signal.aborted) {
        const seconds = Math.round(timeoutMs / 1000)
        return { kind: 'timeout', reason: `${url.origin} did not respond within ${seconds} s` }
      }
      const { code, name } = Object(cause)
      return { kind: 'passing', reason: `${url.origin} cannot be reached (${code ?? name})` }
    } finally {
      clearTimeout(timer)
    }
  }

  #adoptTime(headers: Headers): void {
    const skewMs = Date.parse(headers.get('date') ?? '') - Date.now()
    if (Math.abs(skewMs - this.#skewMs) > skewMsMax) this.#skewMs = skewMs
  }

  #error(action: string, reason: string): FndError {
    return new FndError('offsite-failed', { message: `cannot ${action} in ${this.url}: ${reason}` })
  }
}

function isDone({ status }: StoreResponse): boolean {
  return status >= 200 && status < 300
}

function isDoneOrAbsent(response: StoreResponse): boolean {
  if (response.status !== 404) return isDone(response)
  return textIn(String(response.body), 'Code') !== 'NoSuchBucket'
}

function isList(response: StoreResponse): boolean {
  return isDone(response) && response.body.includes('</ListBucketResult>')
}

function failureOf(response: StoreResponse, { method }: UnsignedRequest): Failure {
  const { status, headers, body } = response
  if (isDone(response)) {
    const isCutOff = body.length === 0 || body.includes('<ListBucketResult')
    const reason = 'the response is not a whole S3 list; check the endpoint'
    return { kind: isCutOff ? 'passing' : 'lasting', reason }
  }
  // The store's own message is left out, because it may quote the credentials.
  const code = /^[\w.]{1,64}$/.exec(textIn(String(body), 'Code'))?.[0] ?? 'without an S3 error'
  const region = headers.get('x-amz-bucket-region')?.slice(0, 64)
  const isBusy = (status >= 500 && status !== 507) || status === 408 || status === 429
  const mayPass =
    isBusy || ['RequestTimeout', 'BadDigest', 'IncompleteBody', 'OperationAborted'].includes(code)
  const reason = `the store responded with ${status} ${code}`
  // Several stores respond with a general code, and name the cause only in the message.
  const words = `${code} ${textIn(String(body), 'Message')}`
  if (method === 'PUT' && (status === 507 || (status !== 429 && fullPattern.test(words))))
    return { kind: 'lasting', reason: `${reason}; the bucket is full, so raise its limit` }
  if (cappedPattern.test(words)) {
    const advice = "raise the account's cap, or wait until the store resets it"
    return {
      kind: 'lasting',
      reason: `${reason}; the daily cap on downloads or requests is reached, so ${advice}`,
    }
  }
  if (mayPass) return { kind: 'passing', reason }
  if (method !== 'GET' && lockedPattern.test(words))
    return { kind: 'locked', reason: `${reason}; the object is locked` }
  const kind = code === 'AccessDenied' ? 'denied' : 'lasting'
  return { kind, reason: `${reason}; ${adviceFor(status, code, region)}` }
}

function adviceFor(status: number, code: string, region: string | undefined): string {
  if (code === 'NoSuchBucket') return 'create the bucket, or correct its name'
  if (code === 'RequestTimeTooSkewed') return "correct this machine's clock"
  if (status === 401 || status === 403 || /Token|Signature|AccessKey/.test(code)) {
    return 'check the credentials and their permissions'
  }
  return region ? `check that AWS_REGION is ${region}` : 'check the endpoint and AWS_REGION'
}

const entities: Readonly<Record<string, string>> = {
  amp: '&',
  lt: '<',
  gt: '>',
  quot: '"',
  apos: "'",
}

/**
 * The text of the first such element; empty if there is none. `Bun.XML` would refuse a whole list
 * for one key with a control character such as `&#x1;`, and an error that is not well-formed.
 */
function textIn(xml: string, tag: string): string {
  const [, text = ''] = new RegExp(`<${tag}>([^<]*)</${tag}>`).exec(xml) ?? []
  return text.replace(/&(?:#(x[\da-f]{1,5}|\d{1,6})|(\w+));/gi, (whole, number, name) =>
    number ? String.fromCodePoint(Number(`0${number}`)) : (entities[name] ?? whole),
  )
}
