/** Clients cannot forge headers through a real nginx, or over HTTP/2 with curl. */
import { describe, expect, test } from 'bun:test'
import { Fnd } from '../../e2e/fnd.ts'
import { curl, deploy } from '../../tls/clients.ts'
import { makeCerts } from '../docker/certs.ts'
import { proxyAddress, startNginx } from './nginx.ts'

const show = `({ url, headers }) => Response.json({ url, headers: Object.fromEntries(headers) })`
const forms = {
  module: { source: `export default { fetch: ${show} }` },
  server: { source: `Bun.serve({ port: 3000, fetch: ${show} })` },
}

interface Seen {
  readonly url: string
  readonly headers: Record<string, string>
}

describe('behind nginx', () => {
  const client = '192.0.2.1'
  const forged = {
    host: 'shop.example',
    'x-test-client': client,
    'x-forwarded-host': 'forged.example',
    forwarded: 'for=198.51.100.66;proto=https;host=forged.example',
    'fn-http-h-x-forwarded-host': 'forged.example',
  }
  const usual = `proxy_set_header Host $host;
    proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
    proxy_set_header X-Forwarded-Proto $scheme;`

  async function through(directives: string, env: Record<string, string> = {}) {
    await using fnd = await Fnd.start({ FND_TRUSTED_PROXIES: proxyAddress, ...env })
    await using nginx = await startNginx(fnd.port, directives)
    const { id } = await fnd.deploy('show', forms.module)
    const post = (path: string, more = {}) =>
      fetch(`http://shop.example${path}`, {
        unix: nginx.socket,
        method: 'POST',
        headers: { ...forged, ...more },
      })
    const { url, headers } = (await (await post('/t/e2e/show')).json()) as Seen
    const claimedUrl = {
      'fn-intent': 'httprequest',
      'fn-http-request-url': 'https://forged.example/',
      'fn-http-h-host': 'forged.example',
    }
    const byId = await (await post(`/invoke/${id}`, claimedUrl)).text()
    const queued = await post('/t/e2e/show', { 'fn-invoke-type': 'detached' })
    const location = queued.headers.get('location')
    expect(JSON.stringify([url, headers, byId, location])).not.toMatch(/forged|198\.51\.100\.66/)
    return { url, headers, location }
  }

  test.each([
    ["the manual's settings", usual, `${client}, ${proxyAddress}`],
    ["Debian's proxy_params", 'include /etc/nginx/proxy_params;', `${client}, ${proxyAddress}`],
    ['Host alone', 'proxy_set_header Host $host;', proxyAddress],
  ])('with %s, a client chooses neither host, scheme nor address', async (_, directives, from) => {
    const { url, headers, location } = await through(directives)
    expect([url, headers['x-forwarded-for']]).toEqual(['http://shop.example/t/e2e/show', from])
    expect(location).toStartWith('http://shop.example/')
  })

  test('X-Forwarded-Host is used once the operator declares that the proxy sets it', async () => {
    const { url } = await through(
      'proxy_set_header X-Forwarded-Host $host; proxy_set_header X-Forwarded-Proto https;',
      { FND_PROXY_HEADERS: 'X-Forwarded-Proto, X-Forwarded-Host' },
    )
    expect(url).toBe('https://shop.example/t/e2e/show')
  })

  test("only the proxy's own element of a Forwarded header is used", async () => {
    const { url, headers } = await through(
      'proxy_set_header Forwarded "$http_forwarded, for=$remote_addr;host=$host;proto=$scheme";',
      { FND_PROXY_HEADERS: 'Forwarded' },
    )
    expect(url).toBe('http://shop.example/t/e2e/show')
    expect(headers['x-forwarded-for']).toBe(`${client}, ${proxyAddress}`)
  })
})

test('headers that fnd sets are removed over HTTP/2', async () => {
  const env: Record<string, string> = {}
  await using fnd = new Fnd(env)
  makeCerts(`${fnd.dir}/tls`, ['127.0.0.1'])
  env.FND_TLS_CERT_FILE = `${fnd.dir}/tls/server-cert.pem`
  env.FND_TLS_KEY_FILE = `${fnd.dir}/tls/server-key.pem`
  await fnd.start()
  await deploy(fnd, 'show', forms.module.source)
  const headers = ['-H', 'Fnd-Schedule: forged', '-H', 'X-Own: kept']
  const flags = ['--cacert', `${fnd.dir}/tls/ca.pem`, '-w', '%{http_version}', ...headers]
  const { out } = await curl([...flags, `${fnd.url}/t/default/show`])
  expect(out).toMatch(/"x-own":"kept".*2$/)
  expect(out).not.toContain('forged')
})
