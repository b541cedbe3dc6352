/** Gives the errors of the global `fetch` a `cause`, and checks the option `integrity`. */

export function completeFetchResults(): void {
  const inner = globalThis.fetch
  function fetch(input: string | URL | Request, init?: BunFetchRequestInit): Promise<Response> {
    const response = inner(input, init).catch(rethrowWithCause)
    const integrity = init?.integrity
    return integrity ? response.then(one => checkIntegrity(one, String(integrity))) : response
  }
  globalThis.fetch = Object.assign(fetch, inner)
}

/** Code for Node reads `error.cause.code`. Bun has only `error.code`, which stays. */
function rethrowWithCause(error: unknown): never {
  if (error instanceof TypeError && 'code' in error && !('cause' in error)) {
    const value = Object.assign(new Error(error.message), { code: error.code })
    Reflect.defineProperty(error, 'cause', { value, writable: true, configurable: true })
  }
  throw error
}

const strongestFirst = ['sha512', 'sha384', 'sha256'] as const

/** As in Subresource Integrity, a hash of the strongest known algorithm must match. */
async function checkIntegrity(response: Response, integrity: string): Promise<Response> {
  const hashesOf = (name: string) =>
    integrity.match(new RegExp(`(?<=(?:^|\\s)${name}-)[^\\s?]*`, 'gi')) ?? []
  const algorithm = strongestFirst.find(name => hashesOf(name).length > 0)
  if (algorithm === undefined) return response
  const actual = Bun.CryptoHasher.hash(algorithm, await response.clone().arrayBuffer())
  if (hashesOf(algorithm).some(hash => actual.equals(Buffer.from(hash, 'base64')))) return response
  throw new TypeError('fetch failed', { cause: new Error('integrity mismatch') })
}
