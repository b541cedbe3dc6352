/** FND_CORS_ORIGINS, with functions that handle CORS themselves and functions that do not. */
import { beforeAll, expect, test } from 'bun:test'
import { sharedFnd } from './fnd.ts'

const [listed, partner, stranger] = ['listed', 'partner', 'stranger'].map(
  name => `https://${name}.example`,
) as [string, string, string]

const own = `export default { fetch(request) {
  const origin = request.headers.get('origin')
  const allowed = origin === '${stranger}' ? {} : { 'access-control-allow-origin': origin }
  if (request.method !== 'OPTIONS') return new Response('own', { headers: allowed })
  return new Response(null, { status: 204, headers: { ...allowed,
    'access-control-allow-headers': 'x-token', 'access-control-allow-credentials': 'true' } })
} }`
const plain = `let posts = 0
export default { fetch: ({ method }) => new Response(String(method === 'POST' ? ++posts : posts)) }`
const open = `export default { fetch: () =>
  new Response('open', { headers: { 'access-control-allow-origin': '*' } }) }`

const fnd = sharedFnd({ FND_CORS_ORIGINS: listed })
beforeAll(async () => {
  for (const [name, source] of Object.entries({ own, plain, open }))
    await fnd.deploy(name, { source })
})

const post = (path: string, origin: string) =>
  fetch(fnd.url + path, { method: 'POST', headers: { origin } })

async function preflight(path: string, origin: string) {
  const headers = { origin, 'access-control-request-method': 'POST' }
  const response = await fetch(fnd.url + path, { method: 'OPTIONS', headers })
  const allow = (what: string) => response.headers.get(`access-control-allow-${what}`)
  return [response.status, allow('origin'), allow('headers'), allow('credentials')]
}

test.each(['/t/e2e/own', '/r/e2e/own'])('%s keeps its own response to a preflight', async path => {
  expect(await preflight(path, listed)).toEqual([204, listed, 'x-token', 'true'])
  expect(await preflight(path, partner)).toEqual([204, partner, 'x-token', 'true'])
  expect(await preflight(path, stranger)).toEqual([204, null, 'x-token', 'true'])
  const response = await post(path, partner)
  expect(await response.text()).toBe('own')
  expect(response.headers.get('access-control-allow-origin')).toBe(partner)
  expect((await post(path, stranger)).status).toBe(403)
})

test.each(['plain', 'open', 'missing'])('fnd responds to the preflight of %s', async name => {
  const headers = 'Origin,Content-Length,Content-Type'
  expect(await preflight(`/t/e2e/${name}`, listed)).toEqual([200, listed, headers, null])
})

test('a function without CORS is open to listed origins only', async () => {
  expect(await preflight('/t/e2e/plain', partner)).toEqual([403, null, null, null])
  expect((await post('/t/e2e/plain', partner)).status).toBe(403)
  const response = await post('/t/e2e/plain', listed)
  expect(await response.text()).toBe('1')
  expect(response.headers.get('access-control-allow-origin')).toBe(listed)
  expect(response.headers.get('vary')).toBe('Origin')
})
