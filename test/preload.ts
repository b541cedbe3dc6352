/**
 * Checks the JSON that a test fetches from the admin API against the definition of its route.
 * Only a body that the test reads whole is recorded, and the checks run after the last test of the
 * file, so requests and streams keep their timing.
 */
import { afterAll } from 'bun:test'
import { versionShownBy } from '../src/cli/connection/provenance.ts'
import { floor } from '../src/model/floor.ts'

// Most test files end before compiling their code has paid off.
Bun.unsafe.setJITPolicy(10)

type Exchange = [method: string, path: string, response: Response, text: string]

/** A test that polls gets the same response many times, and one under load very many. */
const exchanges = new Map<string, Exchange>()
const exchangesMax = 5000

function recordWhenRead(method: string, response: Response): void {
  const read = response.text.bind(response)
  const text = async (): Promise<string> => {
    const body = await read()
    if (exchanges.size >= exchangesMax) return body
    const { pathname } = new URL(response.url)
    const key = `${method} ${pathname} ${response.status} ${body.length}`
    exchanges.set(key, [method, pathname, response, body])
    return body
  }
  Object.defineProperties(response, {
    text: { value: text, writable: true },
    json: { value: async () => JSON.parse(await text()), writable: true },
  })
}

globalThis.fetch = new Proxy(fetch, {
  async apply(send, _this, [input, init]: Parameters<typeof fetch>) {
    const response = await send(input, init)
    const isJson = response.headers.get('content-type')?.startsWith('application/json')
    // Functions show no version, and releases below the floor have other definitions.
    const isDefined = (versionShownBy(response) ?? 0) >= floor.commandVersion
    if (isJson && isDefined && response.headers.get('server') !== 'mock') {
      recordWhenRead(init?.method ?? (input instanceof Request ? input.method : 'GET'), response)
    }
    return response
  },
})

afterAll(async () => {
  if (exchanges.size === 0) return
  const { checkResponse } = await import('./api/responses.ts')
  const { ownCommandVersion } = await import('../src/store/state/codec.ts')
  for (const exchange of exchanges.values()) {
    // The last release may have sent it, unless the cluster is at this release's version.
    const isCurrent = (versionShownBy(exchange[2]) ?? 0) >= ownCommandVersion
    checkResponse(...exchange, isCurrent ? 'current' : 'any')
  }
})
