/** One order at an ACME directory (RFC 8555), validated by HTTP-01. Loaded for the first order. */
import acme, { type Client, type Order } from 'acme-client'
import { backoffMs } from '../base/time/backoff.ts'
import type { AcmeConfig } from '../config/tls.ts'
import { type AcmeHttp, CaUnavailable, mayPass, waitMsMax, withHttp } from './acme-http.ts'
import { RetryLater } from './acme-plan.ts'
import { certificateId, renewalInfoUrl } from './acme-renewal-info.ts'
import { validationFailed } from './acme-retries.ts'
import { type Certificate, parseCertificate } from './certificate.ts'

/** An order whose certificate may have been issued, and then counts against the CA's limits. */
export interface Finalization {
  readonly created: Order
  readonly key: string
}

export interface OrderRequest {
  readonly client: Client
  readonly name: string
  /** The chain that this order renews. */
  readonly replaces: string | undefined
  /** By name. An attempt that fails for a passing reason leaves its order here for the next. */
  readonly finalizations: Map<string, Finalization>
  /** Resolves once every node can respond to the challenge. */
  readonly publish: (challenge: string) => Promise<void>
}

const pollMsMax = 120_000

export async function makeKey(): Promise<string> {
  return String(await acme.crypto.createPrivateEcdsaKey())
}

export async function openAccount(config: AcmeConfig, accountKey: string): Promise<Client> {
  const client = new acme.Client({
    directoryUrl: config.directory,
    accountKey,
    ...(config.binding === undefined ? {} : { externalAccountBinding: config.binding }),
  })
  // For a known key the library sends this again as an update, which must name the contacts.
  const contact = config.email === '' ? [] : [`mailto:${config.email}`]
  await withHttp(config, () => client.createAccount({ termsOfServiceAgreed: true, contact }))
  return client
}

export function order(config: AcmeConfig, request: OrderRequest): Promise<Certificate> {
  return withHttp(config, http => runOrder(config, http, request))
}

async function runOrder(
  config: AcmeConfig,
  http: AcmeHttp,
  request: OrderRequest,
): Promise<Certificate> {
  const { name, finalizations } = request
  const finalization = finalizations.get(name) ?? (await prepare(config, http, request))
  finalizations.delete(name)
  try {
    return await finalize(http, request, finalization)
  } catch (cause) {
    if (mayPass(cause)) finalizations.set(name, finalization)
    throw cause
  }
}

async function prepare(
  config: AcmeConfig,
  http: AcmeHttp,
  request: OrderRequest,
): Promise<Finalization> {
  const { client } = request
  const created = await createOrder(client, config, request)
  await authorize(client, http, created, request)
  return { created, key: await makeKey() }
}

/** Continues from the state that the CA reports, so it can be repeated. */
async function finalize(
  http: AcmeHttp,
  { client, name }: OrderRequest,
  { created, key }: Finalization,
): Promise<Certificate> {
  const { status } = await poll(http, () => client.getOrder(created), /^(?:pending|processing)$/)
  if (status === 'ready') {
    const [, csr] = await acme.crypto.createCsr({ altNames: [name] }, key)
    await client.finalizeOrder(created, csr)
  }
  const finished = await poll(http, () => client.getOrder(created), /^processing$/)
  return parseCertificate(await client.getCertificate(finished), key)
}

async function createOrder(client: Client, config: AcmeConfig, request: OrderRequest) {
  const plain = { identifiers: [{ type: 'dns', value: request.name }] }
  const replaces = request.replaces && certificateId(request.replaces)
  if (replaces && (await renewalInfoUrl(config)) !== undefined) {
    const renewal = { ...plain, replaces }
    try {
      return await client.createOrder(renewal)
    } catch (cause) {
      // Refused if an earlier attempt already replaced it, or another account or CA issued it.
      if (cause instanceof RetryLater) throw cause
    }
  }
  return await client.createOrder(plain)
}

/** fnd does not try the challenge itself: behind NAT a node often cannot reach its own address. */
async function authorize(client: Client, http: AcmeHttp, created: Order, request: OrderRequest) {
  const read = async () => {
    const [authorization] = await client.getAuthorizations(created)
    const challenge = authorization?.challenges?.find(({ type }) => type === 'http-01')
    return { status: authorization?.status ?? 'valid', error: challenge?.error, challenge }
  }
  const { status, challenge } = await read()
  if (status === 'valid') return
  if (challenge === undefined) throw new Error('the CA offers no HTTP-01 challenge')
  await request.publish(await client.getChallengeKeyAuthorization(challenge))
  await client.completeChallenge(challenge)
  await poll(http, read, /^pending$/, validationFailed)
}

/** Reads while the status matches `waiting`. Rejects unless the outcome is a success. */
async function poll<T extends { readonly status: string; readonly error?: object | undefined }>(
  http: AcmeHttp,
  read: () => Promise<T>,
  waiting: RegExp,
  errorPrefix = '',
): Promise<T> {
  const deadlineMs = performance.now() + pollMsMax
  for (let polls = 1; ; polls++) {
    const found = await read()
    if (found.status === 'valid' || found.status === 'ready') return found
    if (!waiting.test(found.status)) {
      throw new Error(errorPrefix + (Object(found.error).detail ?? `the order is ${found.status}`))
    }
    const waitMs = Math.max(http.retryAfterMs ?? backoffMs(polls, 500, waitMsMax), 500)
    if (performance.now() + waitMs > deadlineMs) {
      const reason = `the order is still ${found.status}`
      if (waitMs > waitMsMax) throw new RetryLater(reason, waitMs)
      throw new CaUnavailable(errorPrefix + reason)
    }
    await Bun.sleep(waitMs)
  }
}
