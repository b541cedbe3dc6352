/** What a `fetch` handler can still do with its request after its response, or without a caller. */
import { beforeAll, describe, expect, test } from 'bun:test'
import { until } from '../until.ts'
import { type Deployed, sharedFnd } from './fnd.ts'

const source = `const seen = {}
export default {
  fetch(request, env, ctx) {
    const [step, key] = request.headers.get('x-step').split(' ')
    if (step === 'report') return Response.json(seen[key] ?? null)
    if (step === 'wait') {
      seen[key] = 'waiting'
      return Bun.sleep(600).then(async () => {
        // The signal is first used after the caller has left.
        while (!request.signal.aborted) await Bun.sleep(10)
        seen[key] = 'aborted'
        return new Response()
      })
    }
    const later = async () => {
      await Bun.sleep(20)
      const { method, url, headers } = request
      seen[key] = { method, query: new URL(url).search, own: headers.get('x-own') }
    }
    ctx.waitUntil(later())
    return step === 'await' ? Promise.resolve(new Response()) : new Response()
  },
}`

const fnd = sharedFnd()
let fn: Deployed
let count = 0

beforeAll(async () => {
  fn = await fnd.deploy('late', { source }, { settings: { concurrency: 8, 'max-instances': 1 } })
})

const urlWith = (query: string) => fn.url + query
const reportOf = async (key: number) =>
  (await fetch(urlWith(''), { headers: { 'x-step': `report ${key}` } })).json()

// The handler gets the server's own request for the first query, and a copy for the second.
describe.each(['?a=b', '?a={b}'])('with the query %s', query => {
  test.each(['return', 'await'])('waitUntil reads its head (%s)', async step => {
    const key = ++count
    const headers = { 'x-step': `${step} ${key}`, 'x-own': 'yes' }
    expect((await fetch(urlWith(query), { method: 'POST', headers, body: 'abc' })).status).toBe(200)
    const seen = await until(async () => (await reportOf(key)) ?? undefined, 'the handler reports')
    expect(seen).toEqual({ method: 'POST', query, own: 'yes' })
  })

  test.each(['GET', 'POST'])('the signal of a %s shows an earlier disconnect', async method => {
    const key = ++count
    const caller = new AbortController()
    const init = { method, headers: { 'x-step': `wait ${key}` }, signal: caller.signal }
    const body = method === 'GET' ? null : 'abc'
    const failure = fetch(urlWith(query), { ...init, body }).catch(error => error.name)
    await until(async () => (await reportOf(key)) === 'waiting', 'the handler waits')
    caller.abort()
    expect(await failure).toBe('AbortError')
    await until(async () => (await reportOf(key)) === 'aborted', 'the handler sees the signal')
  })
})
