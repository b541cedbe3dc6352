import { afterEach, describe, expect, test } from 'bun:test'
import { withCors } from '../../src/api/cors.ts'
import { withFastPaths } from '../../src/gateway/fast-path.ts'
import { ServerRequest } from '../../src/http/server/request.ts'
import { parseRequestHead, type RequestHead } from '../../src/http/server/request-head.ts'
import { serve, stopServers } from '../http/serve.ts'
import { type CallOptions, type HarnessOptions, openApi as openRouter, token } from './harness.ts'

afterEach(stopServers)

/** The router behind the CORS rules of its configuration, on a port. */
async function openApi(options: HarnessOptions = {}) {
  const router = await openRouter(options)
  const handle = withCors(router.config.cors, request => router.app.handle(request.toWeb()))
  const { port } = await serve({ handle })
  const call = async (method: string, path: string, _body?: undefined, given: CallOptions = {}) => {
    const authorization = given.isAnonymous ? '' : `Bearer ${token}`
    const headers = { host: 'fnd.test:8080', authorization, ...given.headers }
    const init = { method, headers, redirect: 'manual' } as const
    const response = await fetch(`http://127.0.0.1:${port}${path}`, init)
    return { status: response.status, headers: response.headers, text: await response.text() }
  }
  return { call, [Symbol.asyncDispose]: () => router[Symbol.asyncDispose]() }
}

const page = 'https://page.example'
const anonymous = { isAnonymous: true } as const

describe('CORS', () => {
  test('an allowed origin is named in every response, including errors and calls', async () => {
    await using api = await openApi({ env: { FN_API_CORS_ORIGINS: `${page}, https://b.example` } })
    for (const path of ['/v2/apps', '/v2/nope', '/t/app/x', '/fnd/openapi.json', '/v2/apps/']) {
      const answer = await api.call('GET', path, undefined, { headers: { origin: page } })
      expect(answer.headers.get('access-control-allow-origin')).toBe(page)
      expect(answer.headers.get('vary')).toContain('Origin')
    }
    const refused = await api.call('GET', '/v2/apps', undefined, {
      headers: { origin: page },
      ...anonymous,
    })
    expect([refused.status, refused.headers.get('access-control-allow-origin')]).toEqual([
      401,
      page,
    ])
  })

  test('Vary keeps the values of the function, and is set without an Origin too', async () => {
    await using api = await openApi({ env: { FN_API_CORS_ORIGINS: page } })
    const answer = await api.call('GET', '/t/app/x')
    expect(answer.headers.get('vary')).toBe('Accept, Origin')
    expect(answer.headers.get('access-control-allow-origin')).toBeNull()
  })

  test('any other origin gets an empty 403', async () => {
    await using api = await openApi({ env: { FN_API_CORS_ORIGINS: page } })
    for (const origin of ['https://evil.example', `${page}.evil.example`, 'null', '']) {
      const answer = await api.call('GET', '/t/app/x', undefined, { headers: { origin } })
      expect([answer.status, answer.text]).toEqual([403, ''])
    }
  })

  test('a same-origin request is not treated as cross-origin', async () => {
    await using api = await openApi({ env: { FN_API_CORS_ORIGINS: page } })
    const headers = { origin: 'http://fnd.test:8080' }
    const answer = await api.call('GET', '/v2/apps', undefined, { headers })
    expect([answer.status, answer.headers.get('access-control-allow-origin')]).toEqual([200, null])
  })

  test('a preflight: 200 with methods, headers and age, without a token', async () => {
    await using api = await openApi({
      env: { FN_API_CORS_ORIGINS: '*', FN_API_CORS_HEADERS: 'Authorization,X-Mine' },
    })
    const headers = { origin: page, 'access-control-request-method': 'PUT' }
    const answer = await api.call('OPTIONS', '/v2/apps/x', undefined, { headers, ...anonymous })
    expect([answer.status, answer.text]).toEqual([200, ''])
    expect(answer.headers.get('access-control-allow-origin')).toBe('*')
    const methods = 'GET,POST,PUT,PATCH,HEAD,DELETE,OPTIONS'
    expect(answer.headers.get('access-control-allow-methods')).toBe(methods)
    expect(answer.headers.get('access-control-allow-headers')).toContain('Authorization,X-Mine')
    expect(answer.headers.get('access-control-max-age')).toBe('43200')
  })

  test('an OPTIONS request that is not a preflight reaches the function', async () => {
    await using api = await openApi({ env: { FN_API_CORS_ORIGINS: '*' } })
    const answer = await api.call('OPTIONS', '/t/app/x', undefined, { headers: { origin: page } })
    expect([answer.text, answer.headers.get('access-control-allow-origin')]).toEqual([
      'called',
      '*',
    ])
  })

  test('a page can queue a call and read its Location', async () => {
    await using api = await openApi({ env: { FN_API_CORS_ORIGINS: page } })
    const own = 'fn-invoke-type,fnd-delay,idempotency-key'
    const headers = {
      origin: page,
      'access-control-request-method': 'POST',
      'access-control-request-headers': `${own}, x-other`,
    }
    const preflight = await api.call('OPTIONS', '/t/app/x', undefined, { headers })
    expect(preflight.headers.get('access-control-allow-headers')).toEndWith(own)
    const answer = await api.call('POST', '/t/app/x', undefined, { headers: { origin: page } })
    expect(answer.headers.get('access-control-expose-headers')).toContain('Location')
  })

  test('a call on the fast path allocates no Request or Response', async () => {
    const body = Buffer.from('direct')
    const direct = () => Promise.resolve({ status: 200, lines: '', body, length: body.length })
    const router = () => Promise.reject(new Error('the call went to the router'))
    const options = { origins: [page], headers: [] }
    const handle = withCors(options, withFastPaths(direct, direct, router))
    const head = parseRequestHead(`GET /t/a/x HTTP/1.1\r\nhost: x\r\norigin: ${page}\r\n`, 'http')
    const response = await handle(new ServerRequest(head as RequestHead, '127.0.0.1'))
    expect(response).toMatchObject({ body, lines: expect.stringContaining(`Origin: ${page}`) })
  })

  test('off unless configured', async () => {
    await using api = await openApi()
    const answer = await api.call('GET', '/v2/apps', undefined, { headers: { origin: page } })
    expect([answer.status, answer.headers.get('access-control-allow-origin')]).toEqual([200, null])
  })
})
