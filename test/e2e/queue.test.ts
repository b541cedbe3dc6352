/** The durable queue of one node, as callers and owners use it. */

import { beforeAll, describe, expect, test } from 'bun:test'
import { cli } from '../cluster-e2e/local-cluster.ts'
import { shared } from '../shared.ts'
import { until } from '../until.ts'
import { type Deployed, Fnd, sharedFnd } from './fnd.ts'
import { detach, enqueue, Observer, stateOf, waitForResult } from './queued.ts'

const observer = shared(new Observer())
const later = { 'fnd-delay': '1h' }
const fnd = sharedFnd({ FND_CALLBACK_HOSTS: observer.host, FND_QUEUE_MAX_BODY: '1000000' })
let fn: Deployed

beforeAll(async () => {
  fn = await observer.deploy(fnd, 'job')
})

const run = async (...args: Parameters<typeof enqueue>) =>
  waitForResult(fnd, await enqueue(...args))
const statusOf = async (url: string, method = 'GET') => (await fetch(url, { method })).status
const listOf = async ({ id }: Deployed) => (await fnd.api('GET', `/fnd/v1/calls?fn_id=${id}`)).items
const refusalOf = async (response: Response) => ({
  status: response.status,
  ...((await response.json()) as object),
})

describe('a caller', () => {
  test.each(['invokeUrl', 'url'] as const)('gets 202 at %s, and then the response', async way => {
    const headers = [
      ['set-cookie', 'a=1'],
      ['set-cookie', 'b=2'],
      ['content-type', 'text/x-own'],
      ['x-own', 'yes'],
    ]
    const order = { statuses: [201], headers }
    const { id, body, location } = await enqueue(fn[way], order, {
      'x-given': 'ä',
      'fnd-attempt': '9',
    })
    expect(body).toMatchObject({
      index: expect.any(Number),
      term: expect.any(Number),
      acked_by: [expect.any(String)],
    })
    const response = await fetch(`${location}/response?wait=30`)
    expect([response.status, await response.json()]).toEqual([201, order])
    expect(response.headers.toJSON()).toMatchObject({
      'set-cookie': ['a=1', 'b=2'],
      'content-type': 'text/x-own',
      'x-own': 'yes',
      'fn-call-id': id,
    })
    expect(observer.of(id)).toMatchObject([{ headers: { 'x-given': 'ä', 'fnd-attempt': '1' } }])
  })

  test('needs no header to queue a call of an async function', async () => {
    const { url, invokeUrl } = await observer.deploy(fnd, 'always', { async: true })
    expect([await statusOf(url), await statusOf(invokeUrl, 'POST')]).toEqual([202, 200])
    const headers = { 'access-control-request-method': 'POST' }
    expect((await fetch(url, { method: 'OPTIONS', headers })).status).toBe(200)
    expect((await detach(url, '', { 'sec-websocket-key': 'a' })).status).toBe(400)
  })

  test('has access to its own call only', async () => {
    const [own, other] = [await enqueue(fn.url), await enqueue(fn.url)]
    expect(await statusOf(own.location)).toBe(200)
    const closed = [
      own.location.replace(own.id, other.id),
      own.location.slice(0, -1),
      `${own.location}/request`,
      `${fnd.url}/fnd/v1/calls/${own.id}`,
      `${fnd.url}/fnd/v1/calls`,
      `${fnd.url}/fnd/v1/schedules`,
      `${fnd.url}/v2/fns/${fn.id}/calls`,
    ]
    for (const url of closed) expect([url, await statusOf(url)]).toEqual([url, 401])
  })

  test('sees its call run, cancels it, and retries it', async () => {
    const call = await enqueue(fn.url, { hold: true })
    await observer.waitForEvents(1, call.id)
    expect(await stateOf(fnd, call)).toMatchObject({
      state: 'running',
      running: { node: call.body.acked_by[0] },
    })
    expect(await statusOf(`${call.location}/response`)).toBe(409)
    expect(await statusOf(`${call.location}/redrive`, 'POST')).toBe(409)
    const cancelled = await fetch(call.location, { method: 'DELETE' })
    expect(await cancelled.json()).toMatchObject({
      state: 'cancelled',
      attempts: [{ node: call.body.acked_by[0], error: 'The call was cancelled' }],
    })
    expect((await observer.waitForEvents(2, call.id))[1]?.event).toBe('left')
    expect(await statusOf(`${call.location}/redrive`, 'POST')).toBe(202)
    await observer.waitForEvents(3, call.id)
    observer.release(call.id)
    expect((await waitForResult(fnd, call)).state).toBe('done')
    expect(await statusOf(call.location, 'DELETE')).toBe(409)
  })

  test('gets one call for many requests with one idempotency key', async () => {
    const key = { 'idempotency-key': 'order 7' }
    const { id } = await enqueue(fn.url, 'a', key)
    const all = await Promise.all([...'ababa'].map(body => detach(fn.url, body, key)))
    expect(all.map(one => one.status)).toEqual([202, 409, 202, 409, 202])
    expect(all[4]?.headers.get('fn-call-id')).toBe(id)
    await waitForResult(fnd, { id })
    expect(observer.of(id)).toHaveLength(1)
  })

  test("does not get another caller's call with its idempotency key", async () => {
    const send = (cookie: string) => detach(fn.url, '', { cookie, 'idempotency-key': 'january' })
    const all = [await send('ada'), await send('bob'), await send('ada')]
    expect(all.map(one => one.status)).toEqual([202, 409, 202])
    const [first, other, retry] = all.map(one => one.headers.get('location'))
    expect([other, retry]).toEqual([null, first ?? ''])
  })

  test('delays calls', async () => {
    expect((await stateOf(fnd, await enqueue(fn.url, '', later))).state).toBe('delayed')
    const time = new Date(Date.now() + 400).toISOString()
    const results = await Promise.all(
      [{ 'fnd-delay': '400ms' }, { 'fnd-not-before': time }].map(one => run(fn.url, '', one)),
    )
    expect(results.map(({ attempts }) => (attempts[0]?.started_at ?? '') >= time)).toEqual([
      true,
      true,
    ])
  })

  test('orders calls by a key, also across retries', async () => {
    const key = { 'fnd-key': 'ada' }
    const first = await enqueue(fn.url, { statuses: [500], sleep: 100 }, key)
    const rest = [await enqueue(fn.url, '', key), await enqueue(fn.url, '', key)]
    const events = await observer.waitForEvents(4, 'ada', 'fnd-key')
    expect(events.map(one => one.headers['fn-call-id'])).toEqual(
      [first, first, ...rest].map(one => one.id),
    )
  })

  test('sends and receives large bodies, also chunked', async () => {
    const text = 'long '.repeat(150_000)
    const headers = { 'fn-invoke-type': 'detached' }
    const chunked = (body: string) =>
      fetch(fn.url, {
        method: 'POST',
        headers,
        body: new Response(body).body?.pipeThrough(new TransformStream()) ?? null,
      })
    for (const accepted of [await detach(fn.url, text), await chunked(text)]) {
      const response = await fetch(`${accepted.headers.get('location')}/response?wait=30`)
      expect((await response.text()) === text).toBe(true)
    }
    expect([
      (await detach(fn.url, text + text)).status,
      (await chunked(text + text)).status,
    ]).toEqual([413, 413])
    expect(await run(fn.url, { repeat: 100_000 })).toMatchObject({
      state: 'done',
      attempts: [{ error: expect.stringContaining('not kept') }],
    })
  })

  test.each([
    ['Fnd-Delay', 'soon', 400],
    ['Fnd-Delay', '400d', 400],
    ['Fnd-Not-Before', '2027-01-01 07:00', 400],
    ['Fnd-Not-Before', '2026-02-31T07:00:00Z', 400],
    ['Fnd-Key', 'k'.repeat(257), 400],
    ['Fnd-Callback', 'file:///etc', 400],
    ['Fnd-Callback', 'http://127.0.0.1:1/', 403],
  ])('gets an error that explains %s', async (field, value, status) => {
    expect(await refusalOf(await detach(fn.url, '', { [field]: value }))).toMatchObject({
      status,
      field,
    })
  })

  test('is refused if the function is unknown or its queue is full', async () => {
    expect((await detach(`${fnd.url}/invoke/none`)).status).toBe(404)
    const small = await observer.deploy(fnd, 'small', { 'max-waiting': 2 })
    const all = await Promise.all([1, 2, 3, 4].map(() => detach(small.url, '', later)))
    expect(all.map(one => `${one.status} ${one.headers.get('retry-after')}`).sort()).toEqual([
      '202 null',
      '202 null',
      '429 5',
      '429 5',
    ])
    expect(await listOf(small)).toHaveLength(2)
  })

  test('has the JSON of a batch passed on verbatim', async () => {
    for (const body of [
      '[12345678901234567890, {"body": "\\"},"}]',
      '['.repeat(50_000) + ']'.repeat(50_000),
    ]) {
      const accepted = await detach(
        `${fn.invokeUrl}/batch`,
        ` {"key":"a:,", "body": ${body} ,"delay":0}`,
      )
      const { calls } = (await accepted.json()) as { calls: [{ location: string }] }
      expect(await (await fetch(`${calls[0].location}/response?wait=30`)).text()).toBe(body)
    }
  })

  test('submits a batch atomically', async () => {
    const many = await observer.deploy(fnd, 'many', { 'max-waiting': 3 })
    const send = (text: string, headers = {}) => detach(`${many.invokeUrl}/batch`, text, headers)
    expect(await refusalOf(await send('{}\n{"delay":"x"}'))).toMatchObject({
      status: 400,
      field: 'line 2: delay',
    })
    for (const line of [
      '',
      '[]',
      '{',
      '{"bdy":1}',
      '{"headers":{"a":"b\\r\\nc: d"}}',
      '{"body_base64":"!"}',
    ]) {
      expect([line, (await send(line)).status]).toEqual([line, 400])
    }
    expect([
      (await send('{}\n'.repeat(1001))).status,
      (await send('{}\n'.repeat(4))).status,
    ]).toEqual([413, 429])
    const body = Buffer.from('{}\n{"body":"Zoë"}', 'latin1')
    expect(
      await refusalOf(await fetch(`${many.invokeUrl}/batch`, { method: 'POST', body })),
    ).toMatchObject({ status: 400, field: 'line 2' })
    expect(await listOf(many)).toEqual([])
    const text =
      '\ufeff{"body":"a"}\r\n\r\n{"body":[1],"headers":{"x":"y"}}\n{"body_base64":"Yw=="}'
    const keyed = async () =>
      (
        (await (await send(text, { 'idempotency-key': 'b' })).json()) as {
          calls: { location: string }[]
        }
      ).calls
    const calls = await keyed()
    const bodies = calls.map(async one => (await fetch(`${one.location}/response?wait=30`)).text())
    expect(await Promise.all(bodies)).toEqual(['a', '[1]', 'c'])
    expect(await keyed()).toEqual(calls)
  })
})

describe('attempts', () => {
  test.each([
    [[500, 503], 'done', [500, 503, 200]],
    [[500, 500, 500], 'failed', [500, 500, 500]],
    [[404], 'failed', [404]],
    [['exit'], 'done', [0, 200]],
  ] as const)('with statuses %j leave the call %s', async (statuses, state, seen) => {
    const end = await run(fn.url, { statuses })
    expect([end.state, end.attempts.map(one => one.status ?? 0)]).toEqual([state, [...seen]])
    expect(observer.of(end.call_id)).toHaveLength(seen.length)
  })

  test('wait for Retry-After', async () => {
    const call = await enqueue(fn.url, { statuses: [503], headers: { 'retry-after': '3600' } })
    await until(async () => (await stateOf(fnd, call)).state === 'delayed')
    const { not_before = '', attempts } = await stateOf(fnd, call)
    expect(Date.parse(not_before) - Date.parse(attempts[0]?.ended_at ?? '')).toBe(3_600_000)
  })

  test('have their own timeout', async () => {
    const long = await observer.deploy(fnd, 'long', { 'async-timeout': '6h' }, { timeout: 1 })
    const short = await observer.deploy(fnd, 'short', { attempts: 2 }, { timeout: 1 })
    const [done, late] = await Promise.all([
      run(long.url, { sleep: 1500 }),
      run(short.url, { sleep: 60_000 }),
    ])
    expect([done.state, late.attempts.map(one => one.error)]).toEqual([
      'done',
      ['Timed out', 'Timed out'],
    ])
    expect((await fnd.api('GET', `/v2/fns/${short.id}/calls/${late.call_id}`)).status).toBe(
      'timeout',
    )
  })

  test.each([
    ['limited', { 'max-running': 1 }],
    ['busy', { concurrency: 1, 'max-instances': 1 }],
  ])('of a %s function yield to callers, and block no other function', async (name, settings) => {
    const slow = await observer.deploy(fnd, name, settings)
    const tag = { 'x-tag': name }
    const first = await enqueue(slow.url, { hold: true })
    await observer.waitForEvents(1, first.id)
    const rest = await Promise.all([1, 2, 3].map(() => enqueue(slow.url, 'queued', tag)))
    expect((await run(fn.url)).state).toBe('done')
    const caller = fetch(slow.url, { method: 'POST', body: 'caller', headers: tag })
    for (const call of rest) expect((await stateOf(fnd, call, 0.5)).state).toBe('waiting')
    observer.release(first.id)
    expect((await caller).status).toBe(200)
    for (const call of rest)
      expect(await waitForResult(fnd, call)).toMatchObject({ state: 'done', attempts: [{}] })
    expect(observer.of(name, 'x-tag')[0]?.body).toBe('caller')
  })

  test('wait in the pool, which scales by the length of its queue', async () => {
    const single = await observer.deploy(fnd, 'single', { concurrency: 1 })
    await detach(`${single.invokeUrl}/batch`, '{"body":{"sleep":20}}\n'.repeat(500))
    await until(async () => (await fnd.describe(single.id)).waiting >= 3)
    await fnd.api('DELETE', `/v2/fns/${single.id}`)
  })

  test('of a deleted function fail', async () => {
    const gone = await observer.deploy(fnd, 'gone', { 'max-running': 1 })
    const [first, second] = [await enqueue(gone.url, { hold: true }), await enqueue(gone.url)]
    await observer.waitForEvents(1, first.id)
    await fnd.api('DELETE', `/v2/fns/${gone.id}`)
    expect(await waitForResult(fnd, second)).toMatchObject({
      state: 'failed',
      attempts: [{ error: 'The function was deleted' }],
    })
    observer.release(first.id)
  })
})

describe('the result of a call', () => {
  const source = 'fnd-source-call-id'

  test('goes to the on-success and on-failure functions', async () => {
    const { url } = await observer.deploy(fnd, 'chained', {
      'on-success': 'job',
      'on-failure': 'e2e/job',
    })
    expect((await run(url, { repeat: 100_000 })).state).toBe('failed')
    const good = await enqueue(url, 'well')
    const bad = await enqueue(url, { statuses: [400], repeat: 0 })
    expect(await observer.waitForEvents(1, good.id, source)).toMatchObject([
      { body: 'well', headers: { 'fnd-source-state': 'done' } },
    ])
    expect(await observer.waitForEvents(1, bad.id, source)).toMatchObject([
      { body: '{"statuses":[400],"repeat":0}', headers: { 'fnd-source-status': '400' } },
    ])
  })

  test('names the exception to a function of its app, but not to the caller', async () => {
    const code = { source: 'export default () => { throw new Error("no address") }' }
    for (const [app, exception] of [
      ['e2e', 'Error: no address'],
      ['other', undefined],
    ] as const) {
      const settings = { attempts: 1, 'on-failure': 'e2e/job' }
      const { url } = await fnd.deploy('throwing', code, { app, settings })
      const { id } = await enqueue(url, 'input', { 'fnd-callback': observer.hook })
      const events = await observer.waitForEvents(2, id, source)
      const seen = events.map(({ body, headers }) => [body, headers['fnd-source-exception']])
      expect(seen.sort()).toEqual([
        ['', undefined],
        ['input', exception],
      ])
    }
  })

  test('is posted to a URL until it is delivered', async () => {
    observer.hookStatuses.push(429)
    const { id } = await enqueue(fn.url, 'result', { 'fnd-callback': observer.hook })
    expect((await observer.waitForEvents(2, id, source)).map(one => one.body)).toEqual([
      'result',
      'result',
    ])
    observer.hookStatuses.push(410)
    const hooked = await observer.deploy(fnd, 'hooked', { 'on-success': observer.hook })
    const long = await enqueue(hooked.url, 'x'.repeat(200_000))
    expect((await observer.waitForEvents(1, long.id, source))[0]?.body.length).toBe(200_000)
    await until(async () => (await listOf(hooked))[0].state === 'failed')
    expect((await listOf(hooked))[0].delivery_to).toBe(observer.hook)
  })

  test('fails when its destination is missing or forms a cycle', async () => {
    const misrouted = await observer.deploy(fnd, 'astray', { 'on-success': 'nobody' })
    expect(await run(misrouted.url)).toMatchObject({
      state: 'failed',
      attempts: [{ error: expect.stringContaining('nobody') }],
    })
    const cycle = await observer.deploy(fnd, 'circle', { 'on-success': 'circle' })
    await enqueue(cycle.url)
    await until(async () => (await listOf(cycle))[0].state === 'failed')
    expect(await listOf(cycle)).toHaveLength(17)
  })

  test('is deleted after its retention time', async () => {
    const brief = await observer.deploy(fnd, 'brief', { 'keep-results': '100ms', 'keep-failed': 0 })
    await enqueue(brief.url)
    await enqueue(brief.url, { statuses: [400] })
    await until(async () => (await listOf(brief)).length === 0)
  })

  test("is served as a call record in Fn's legacy format", async () => {
    const old = await fnd.deploy('old', { source: 'export default () => console.log("said")' })
    const ids = []
    for (let count = 0; count < 3; count++) ids.unshift((await run(old.url)).call_id)
    const get = (rest: string) => fnd.api('GET', `/v2/fns/${old.id}/calls${rest}`)
    const first = await get('?per_page=2')
    const second = await get(`?per_page=2&cursor=${first.next_cursor}`)
    expect([...first.items, ...second.items]).toMatchObject(
      ids.map(id => ({ id, status: 'success', app_id: old.appId, fn_id: old.id })),
    )
    expect([
      (await get('?to_time=1')).items.length,
      (await get('?from_time=1')).items.length,
    ]).toEqual([0, 3])
    expect(await get(`/${ids[2]}/log`)).toEqual({ call_id: ids[2], log: 'said\n' })
    for (const [rest, message] of [
      ['', 'Call not found'],
      ['/log', 'Call log not found'],
    ]) {
      expect(
        await refusalOf(await fnd.request('GET', `/v2/fns/${fn.id}/calls/${ids[2]}${rest}`)),
      ).toMatchObject({ status: 404, message })
    }
    const line = `fnd_async_attempts_total{fn_id="${old.id}",outcome="done"} 3`
    await until(async () => (await (await fetch(`${fnd.url}/metrics`)).text()).includes(line))
  })
})

describe('the command line', () => {
  const out = async (...args: string[]) => {
    const result = await cli(fnd, ...args)
    expect(result).toMatchObject({ code: 0 })
    return result.stdout.trim()
  }

  test('inspects and manages failed calls', async () => {
    const mail = await observer.deploy(fnd, 'mail')
    await out('fns', 'update', 'e2e/mail', '--attempts', '1', '--keep-failed', '2d')
    expect((await cli(fnd, 'fns', 'update', 'e2e/mail', '--async-timeout', '7h')).stderr).toContain(
      '"6h"',
    )
    const input = '{"statuses":[500]}'
    const id = await out('call', '--async', 'e2e/mail', '-d', input)
    expect((await cli(fnd, 'calls', 'result', id)).code).toBe(1)
    expect(await out('calls', '--failed')).toMatch(new RegExp(`${id} +e2e/mail +failed .* 1 .*500`))
    expect(await out('calls', 'show', id)).toContain(input)
    expect(await out('calls', id)).toContain(input)
    expect(await out('calls', 'input', id)).toBe(input)
    expect(await out('calls', 'redrive', '--failed', 'e2e/mail')).toBe('1 call enqueued again')
    expect(await out('calls', 'result', id)).toBe(input)
    await out('calls', 'drop', '--yes', id)
    await run(mail.url, input)
    expect(await out('calls', 'drop', '--yes', '--failed', 'e2e/mail')).toBe('1 call dropped')
    expect(await out('calls', 'e2e/mail')).toBe('no queued calls')
    const delayed = ['call', 'e2e/mail', '--delay', '1h', '--key', '顧客', '--idempotency-key', 'k']
    expect(await out('calls', 'cancel', '--yes', await out(...delayed))).toBe(
      `cancelled ${await out(...delayed)}`,
    )
  })

  test('manages schedules', async () => {
    const add = ['schedules', 'add', 'e2e/job']
    for (const _ of [1, 2]) await out(...add, '0 7 * * 1-5', '--zone', 'Europe/Berlin', '-d', '[7]')
    expect(await out('schedules')).toMatch(
      /NEXT\ne2e\/job +1 +0 7 \* \* 1-5 +Europe\/Berlin .* 07:00:00$/,
    )
    expect(await out('calls', 'result', await out('schedules', 'run', 'e2e/job'))).toBe('[7]')
    expect((await cli(fnd, ...add, '61 * * * *')).stderr).toContain('invalid cron')
    expect((await cli(fnd, ...add, '@daily', '--zone', 'Berlin')).stderr).toContain('unknown zone')
    await out(...add, '* * * * * *', '--name', 'often')
    await observer.waitForEvents(2, 'often', 'fnd-schedule')
    await out('schedules', 'rm', 'e2e/job', 'often')
    await out('schedules', 'rm', 'e2e/job')
    expect(await out('schedules', 'ls', 'e2e/job')).toBe('no schedules')
  })
})

test('after SIGKILL a running call is retried, and a finished one is not', async () => {
  await using own = await Fnd.start()
  const job = await observer.deploy(own, 'job')
  const ended = await waitForResult(own, await enqueue(job.url))
  const call = await enqueue(job.url, { hold: true })
  await observer.waitForEvents(1, call.id)
  await own.stop('SIGKILL')
  await own.start()
  await until(() => observer.of(call.id).filter(one => one.event === 'held').length === 2)
  const stopping = own.stop()
  await until(() => own.logText().includes('a second signal'), 'fnd has the signal')
  await Bun.sleep(200)
  observer.release(call.id)
  expect(await stopping).toBe(0)
  await own.start()
  expect((await stateOf(own, call)).state).toBe('done')
  expect(observer.of(ended.call_id)).toHaveLength(1)
})
