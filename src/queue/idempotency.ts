/**
 * Decides which requests count as repeats under an `Idempotency-Key`. A repeat gets the URL of the
 * first call's result, so it must have the first one's credentials too.
 */
import type { Content, Idempotency } from '../store/queue/commands.ts'
import type { QueueReads } from '../store/queue/reads.ts'
import type { Source } from '../store/queue/shares.ts'
import { decodeHead, digest } from './envelope.ts'

export type StoredKeys = Pick<QueueReads, 'idempotencyKey' | 'request'>

/** The caller of a call that came over HTTP. */
export interface Sender {
  readonly source: Source
  /** The credentials that the function does not get, such as the name of a token. */
  readonly identity: string
}

export interface KeyedCall {
  readonly fnId: string
  readonly key: string
  readonly lines: string
  readonly request: Content
  readonly sender: Sender | undefined
  /** Undefined while a node of the cluster runs a release that ignores credentials. */
  readonly share: string | undefined
}

/** Apps name their credentials freely, so any header counts whose name suggests who is calling. */
const credentialName = new RegExp(
  [
    'auth|cookie|token|key|secret|sess|pass|cred|jwt|oidc|access|licen[cs]e|bearer|assertion',
    'ticket|cert|user|login|account|tenant|customer|member|org|mail|identity|principal|subject',
    '(?:client|app)[-_]?id|\\b[su]id\\b',
  ].join('|'),
)
/** An honest retry may differ in these, and none of them says who is calling. */
const varyingName = new RegExp(
  [
    'signature|hmac|timestamp|nonce|[cx]srf|user-agent|idempotency',
    '(?:request|trace|delivery)[-_]?id|^fnd-(?:invoke-)?key$',
  ].join('|'),
)

/** Those of a call's header lines that hold credentials, in a fixed order. */
export function credentialsIn(lines: string): string {
  const isCredential = (line: string) => {
    const name = line.slice(0, line.indexOf(':'))
    return credentialName.test(name) && !varyingName.test(name)
  }
  return lines
    .replace(/^fn-http-h-/gm, '')
    .split('\r\n')
    .filter(isCredential)
    .sort()
    .join('\n')
}

export function idempotencyOf(stored: StoredKeys, call: KeyedCall): Idempotency {
  const { fnId, key, lines, sender, share } = call
  const request = requestDigest(call)
  if (sender === undefined) return { key: digest(`${fnId} ${key}`), request }
  const bare = unquoted(key)
  const credentials = credentialsIn(lines)
  const withCredentials = digest(`${request}\n${sender.identity}\n${credentials}`)
  // Up to 0.9.0, a digest had no credentials, and a key could be stored with its quotes.
  for (const spelling of new Set([key, bare])) {
    const plainKey = digest(`${fnId} ${spelling}`)
    const row = stored.idempotencyKey(plainKey)
    if (row === undefined || row.share !== undefined) continue
    const head = stored.request(row.id)?.head
    const isSame = head === undefined || credentialsIn(decodeHead(head).lines) === credentials
    if (!isSame) return { key: plainKey, request: withCredentials }
    // A visitor's call by id had no method or path then, and has those of a trigger now.
    const byId = requestDigest({ ...call, lines: '' })
    return { key: plainKey, request: row.request === byId ? byId : request }
  }
  if (share === undefined) return { key: digest(`${fnId} ${bare}`), request }
  // A visitor must not be able to use up the key that a caller with a token will need.
  const scope = sender.source === 'trusted' ? `${fnId}\ntrusted` : fnId
  return { key: digest(`${scope} ${bare}`), request: withCredentials }
}

/** Covers method, path and body. The host varies with the receiving node. */
function requestDigest({ lines, request: { body, file } }: KeyedCall): string {
  const target = /fn-http-method: (.*)\r\nfn-http-request-url: \w+:\/\/[^/]*(.*)/.exec(lines)
  return digest(`${target?.[1]} ${target?.[2]} ${file?.hash ?? digest(body)}`)
}

/** The header's standard quotes the key, and most clients do not. */
function unquoted(key: string): string {
  // In a batch, the number of the line follows the header's key.
  const quoted = /^"((?:[^"\\]|\\["\\])+)"(?=$| line \d+$)/
  return key.replace(quoted, (_, text: string) => text.replace(/\\(.)/g, '$1'))
}
