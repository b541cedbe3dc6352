/** HTTP for the ACME client, with fnd's handling of `Retry-After` (RFC 8555 §6.6). */
import { AsyncLocalStorage } from 'node:async_hooks'
import { Agent } from 'node:https'
import acme from 'acme-client'
import { assert } from '../base/errors.ts'
import { trustSystemCas } from '../base/system-cas.ts'
import type { AcmeConfig } from '../config/tls.ts'
import { RetryLater, retryAfterMs } from './acme-plan.ts'

export interface AcmeHttp {
  /** The `Retry-After` of the latest response. */
  retryAfterMs: number | undefined
  /** How often the request to each URL was repeated. */
  readonly retries: Map<string | undefined, number>
}

/** The CA has failed or is slow, and has not said when to come back. */
export class CaUnavailable extends Error {}

/** Whether the same request may succeed later. A refusal by the CA is final. */
export function mayPass(cause: unknown): boolean {
  const isNetworkError = Object(cause).isAxiosError === true
  return cause instanceof RetryLater || cause instanceof CaUnavailable || isNetworkError
}

/** A longer wait ends the attempt, and becomes the time of the next one. */
export const waitMsMax = 15_000
const retriesMax = 3

/** The library has one HTTP client, which the operations that run at the same time share. */
const operations = new AsyncLocalStorage<AcmeHttp>()

/** Runs an operation that uses the library. */
export async function withHttp<T>(
  { ca }: AcmeConfig,
  run: (http: AcmeHttp) => Promise<T>,
): Promise<T> {
  await trustSystemCas()
  configure(ca || undefined)
  const http: AcmeHttp = { retryAfterMs: undefined, retries: new Map() }
  return operations.run(http, run, http)
}

/**
 * Replaces the library's retries: they sleep for as long as a rate limit demands, and they lose the
 * cause of a network error.
 */
function configure(ca: string | undefined): void {
  const { axios } = acme
  axios.interceptors.request.clear()
  axios.interceptors.response.clear()
  Object.assign(axios.defaults, {
    timeout: 30_000,
    maxContentLength: 1024 * 1024,
    httpsAgent: new Agent({ ca }),
  })
  axios.interceptors.response.use(async response => {
    const http = operations.getStore()
    assert(http !== undefined, 'an ACME request belongs to an operation')
    const { retries } = http
    const { status, headers, config, data } = response
    const requestedMs = retryAfterMs(headers['retry-after'], Date.now())
    http.retryAfterMs = requestedMs
    const isTemporary = status >= 500 || (status === 429 && requestedMs !== undefined)
    if (!isTemporary) return response
    const count = (retries.get(config.url) ?? 0) + 1
    retries.set(config.url, count)
    const waitMs = requestedMs ?? 1000 * count
    if (count <= retriesMax && waitMs <= waitMsMax) {
      await Bun.sleep(waitMs)
      // If the nonce was consumed, the library signs the request again.
      return axios.request(config)
    }
    const reason = data?.detail ?? `the certificate authority responded with ${status}`
    throw requestedMs === undefined
      ? new CaUnavailable(reason)
      : new RetryLater(reason, requestedMs)
  })
}
