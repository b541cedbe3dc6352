/** Sorts a caller's headers into those that fnd acts on and those that the function gets. */
import { connectionOptions, hopByHopNames } from '../http/headers.ts'
import type { HeaderReader } from '../http/server/request.ts'
import { checkedClaim, claimNames, claimPrefix } from './claims.ts'
import { type Caller, type ForwardedHeaders, forwardedNames } from './forwarded.ts'

type Special =
  'forwarded' | 'claim' | 'te' | 'length' | 'coding' | 'kind' | 'hop' | 'explain' | 'credential'

const special: ReadonlyMap<string, Special> = new Map([
  ...hopByHopNames.map(name => [name, 'hop'] as const),
  ...forwardedNames.map(name => [name, 'forwarded'] as const),
  ...claimNames.map(name => [name, 'claim'] as const),
  // Only fnd knows the path below which a function is mounted.
  ['x-forwarded-prefix', 'hop'],
  ['te', 'te'],
  ['fn-invoke-type', 'kind'],
  ['content-length', 'length'],
  ['transfer-encoding', 'coding'],
  ['fnd-explain', 'explain'],
  ['authorization', 'credential'],
  ['fnd-invoke-key', 'credential'],
])

/**
 * Headers that only fnd may send to a function. The contract's prefix is removed on the way to the
 * function, and CGI-style servers read `_` as `-`, so those spellings are reserved too.
 */
const reserved = new RegExp(
  `^(?:fn-http-h-)*(?:${[
    'fnd-(?:attempt|schedule|schedule-.*|scheduled-at|source-.*|params|prefix|ticket|url)',
    'fn-(?:call-id|deadline)',
    'fnd-client-address',
    `${claimPrefix}.*`,
    ...forwardedNames,
    ...claimNames,
  ].join('|')})$`.replaceAll('-', '[-_]'),
)

function isReserved(name: string): boolean {
  // This runs for every header of every call, and the first letter rules most of them out.
  return (name[0] === 'f' || name[0] === 'x' || name.includes('_')) && reserved.test(name)
}

export interface TokenFinder {
  /** Whether a header's value has the admin token, or what looks like an access token. */
  holdsToken(value: string): boolean
}

/** The user name and the password of the scheme Basic, without blanks that were pasted along. */
function basicCredentialsOf(value: string): string[] | undefined {
  const encoded = /^basic +(\S+)$/i.exec(value)?.[1]
  if (encoded === undefined) return undefined
  const parts = /^([^:]*):(.*)$/s.exec(Buffer.from(encoded, 'base64').toString())
  return parts?.slice(1).map(part => part.trim())
}

/** The password in a value of `Authorization`, if its scheme is Basic. */
export function basicPasswordOf(value: string): string | undefined {
  return basicCredentialsOf(value)?.[1]?.match(/^[!-~]+$/)?.[0]
}

function holdsToken(tokens: TokenFinder, value: string): boolean {
  // A URL such as https://TOKEN@host makes the token the user name.
  const credentials = basicCredentialsOf(value)
  return credentials?.some(text => tokens.holdsToken(text)) ?? tokens.holdsToken(value)
}

export class IncomingHead {
  /** The headers for the function: lower-case name and value alternate. */
  readonly fields: string[] = []
  /** Declared length of the body. */
  length: number | undefined
  isChunked = false
  /** The call goes to the queue. */
  isDetached = false
  /** `Fnd-Explain` requests a header that says where the call ran, and why. */
  isExplained = false
  /** The forwarding headers as received; they are not in `fields`. */
  forwarded: ForwardedHeaders | undefined

  #claims: [name: string, value: string][] | undefined
  readonly #tokens: TokenFinder | undefined

  /** With `tokens`, a header that holds one of fnd's tokens is not passed to the function. */
  constructor(headers: HeaderReader, tokens?: TokenFinder) {
    this.#tokens = tokens
    const ofConnection = connectionOptions(headers.get('connection'))
    headers.forEach((value, name) => {
      if (!ofConnection.includes(name) && this.#read(name, value)) this.fields.push(name, value)
    })
  }

  /** Adds the forwarding headers that the function receives. */
  forward(caller: Caller): void {
    const { headers, address } = caller
    for (const [name, claimed] of this.#claims ?? []) {
      const value = checkedClaim(name, claimed, caller)
      if (value !== undefined) this.fields.push(name, value)
    }
    if (address !== undefined) this.fields.push('fnd-client-address', address)
    for (const name of forwardedNames) {
      const value = headers[name]
      if (value !== undefined) this.fields.push(name, value)
    }
  }

  /** Removes the headers by which a call by id names the URL and host that the function sees. */
  dropClaimedUrl(): void {
    for (let at = this.fields.length - 2; at >= 0; at -= 2) {
      const name = this.fields[at]
      if (name === 'fn-http-request-url' || name === 'fn-http-h-host') this.fields.splice(at, 2)
    }
  }

  /** Returns whether the header is passed to the function. */
  #read(name: string, value: string): boolean {
    switch (special.get(name)) {
      case undefined:
        if (!isReserved(name)) return true
        return name.startsWith(claimPrefix) && !name.includes('_') && this.#holdClaim(name, value)
      case 'length':
        this.length = Number(value)
        return true
      case 'kind':
        this.isDetached = value.toLowerCase() === 'detached'
        return true
      case 'te':
        return value === 'trailers'
      case 'coding':
        this.isChunked = true
        return false
      case 'forwarded':
        this.forwarded = { ...this.forwarded, [name]: value }
        return false
      case 'claim':
        return this.#holdClaim(name, value)
      case 'explain':
        this.isExplained = value !== '0'
        return false
      case 'credential':
        return this.#tokens === undefined || !holdsToken(this.#tokens, value)
      case 'hop':
        return false
    }
  }

  /** Holds a header back until `forward` knows who has sent it. */
  #holdClaim(name: string, value: string): false {
    this.forwarded ??= {}
    this.#claims ??= []
    this.#claims.push([name, value])
    return false
  }
}

/** Without a trigger's prefix, the caller's values could be mistaken for fnd's own. */
const setByFnd: ReadonlySet<string | undefined> = new Set(['host', 'expect', 'content-length'])

/** The header lines of a call by id. */
export function invokeLines({ fields }: IncomingHead): string {
  let lines = ''
  for (let at = 0; at < fields.length; at += 2) {
    if (!setByFnd.has(fields[at])) lines += `${fields[at]}: ${fields[at + 1]}\r\n`
  }
  return lines
}
