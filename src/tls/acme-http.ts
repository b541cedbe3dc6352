/** HTTP for the ACME client, with fnd's handling of `Retry-After` (RFC 8555 §6.6). */
import { Agent } from 'node:https'
import acme from 'acme-client'
import { rootCertificates } from '../base/root-certificates.ts'
import type { AcmeConfig } from '../config/tls.ts'
import { RetryLater, retryAfterMs } from './acme-plan.ts'

export interface AcmeHttp {
  /** The `Retry-After` of the latest response. */
  retryAfterMs: number | undefined
}

/** A longer wait aborts the order, because it would delay all other names. */
export const waitMsMax = 15_000
const retriesMax = 3

/**
 * Replaces the library's retries: they sleep for as long as a rate limit demands, and they lose the
 * cause of a network error. The library has one HTTP client, so one operation runs at a time.
 */
export async function configureHttp({ ca }: AcmeConfig): Promise<AcmeHttp> {
  const { axios } = acme
  const http: AcmeHttp = { retryAfterMs: undefined }
  const retries = new Map<string | undefined, number>()
  axios.interceptors.request.clear()
  axios.interceptors.response.clear()
  Object.assign(axios.defaults, {
    timeout: 30_000,
    maxContentLength: 1024 * 1024,
    httpsAgent: new Agent({ ca: ca === '' ? [...(await rootCertificates())] : ca }),
  })
  axios.interceptors.response.use(async response => {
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
    throw requestedMs === undefined ? new Error(reason) : new RetryLater(reason, requestedMs)
  })
  return http
}
