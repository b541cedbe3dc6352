/** Pausing, limiting, searching and moving queued calls, through the compiled command line. */
import { expect, test } from 'bun:test'
import type { WireCall } from '../../src/wire/calls.ts'
import { respondsWith, sharedWorkspace, Workspace } from '../deploy/workspace.ts'
import { shared } from '../shared.ts'
import { until } from '../until.ts'
import { binary, sharedFnd } from './fnd.ts'
import { detach, enqueue, Observer, stateOf, waitForResult } from './queued.ts'

const observer = shared(new Observer())
const later = { 'fnd-delay': '1h' }
const fnd = sharedFnd()
const work = sharedWorkspace(fnd, { 'mail.js': respondsWith('sent', 'FN_FN_NAME') })

const statusOf = async (url: string, method = 'GET') => (await fetch(url, { method })).status

test('a pause also holds the calls that already wait for an instance', async () => {
  const { url } = await observer.deploy(fnd, 'held', { concurrency: 1, 'max-instances': 1 })
  const first = await enqueue(url, { hold: true })
  await observer.waitForEvents(1, first.id)
  const second = await enqueue(url)
  expect(await work.ok('calls pause e2e/held')).toContain('is paused, with 2 unfinished calls')
  observer.release(first.id)
  expect((await waitForResult(fnd, first)).state).toBe('done')
  const third = await enqueue(url)
  expect((await fetch(url, { method: 'POST' })).status).toBe(200)
  const { stdout } = await work.run('status')
  expect(stdout).toContain('The queue of e2e/held is paused, with 2 unfinished calls')
  expect([observer.of(second.id), observer.of(third.id)]).toEqual([[], []])
  expect(await work.ok('calls resume e2e/held')).toContain('is resumed')
  for (const call of [second, third]) {
    expect(await waitForResult(fnd, call)).toMatchObject({ state: 'done', attempts: [{}] })
  }
})

test('a rate limit holds calls back, and a new one applies at once', async () => {
  const { id, url } = await observer.deploy(fnd, 'slow', { 'max-rate': '1/h' })
  const [first, second] = [await enqueue(url), await enqueue(url)]
  expect((await waitForResult(fnd, first)).state).toBe('done')
  expect(await work.fails('fns update e2e/slow --max-rate 10')).toContain('as in 10/s')
  expect((await stateOf(fnd, second)).state).toBe('waiting')
  await fnd.api('PUT', `/v2/fns/${id}`, { annotations: { 'fnd.io/max-rate': '100/s' } })
  expect((await waitForResult(fnd, second)).state).toBe('done')
})

test.each([200, 204])('a webhook gets %i, and its verification is not queued', async status => {
  const settings = { async: true, 'async-status': status, 'async-methods': 'POST,PUT' }
  const { url } = await observer.deploy(fnd, `hook${status}`, settings)
  const queued = await fetch(url, { method: 'POST', body: 'event' })
  expect([queued.status, await queued.text()]).toEqual([status, ''])
  expect(await work.get(`${queued.headers.get('location')}/response?wait=30`)).toBe('event')
  expect(await work.get(url, { method: 'PATCH', body: 'challenge' })).toBe('challenge')
  expect((await detach(url)).status).toBe(202)
})

test('calls are found, cancelled and redriven by key and state', async () => {
  const { id, url } = await observer.deploy(fnd, 'orders')
  const keyed = (key: string) => enqueue(url, '', { ...later, 'fnd-key': key })
  const [ada, bob] = [await keyed('ada,1'), await keyed('bob')]
  const found: WireCall[] = await work.json('calls e2e/orders --key ada,1 --state delayed,running')
  expect(found.map(call => call.call_id)).toEqual([ada.id])
  expect(await work.ok('calls e2e/orders')).toMatch(/ KEY .* ada,1\n/s)
  expect(await work.ok('calls cancel e2e/orders --key ada,1 --yes')).toBe('1 call cancelled\n')
  expect(await work.fails('calls drop e2e/orders --state waiting')).toContain('among done, failed')
  expect(await work.run('calls redrive e2e/orders --state cancelled')).toEqual({
    code: 0,
    stdout: '1 call enqueued again\n',
    stderr: '1 delayed call will run now: a redrive ends the delay\n',
  })
  expect((await waitForResult(fnd, ada)).state).toBe('done')
  for (const line of ['cancel --state delayed', 'drop --failed']) {
    expect(await work.fails(`calls ${line} ${bob.id}`)).toStartWith(
      `2 error: ${bob.id} is one call`,
    )
  }
  expect(await work.fails(`calls redrive ${bob.id}`)).toMatch(/delayed until .*\n.*calls cancel/)
  expect((await stateOf(fnd, bob)).state).toBe('delayed')
  await fetch(bob.location, { method: 'DELETE' })
  expect((await work.run(`calls redrive ${bob.id}`)).stderr).toContain('will run now')
  expect(await work.json(`calls ${id} --state done --key ada,1`)).toHaveLength(1)
})

test('commands about the calls of a paused queue say that it is paused', async () => {
  await observer.deploy(fnd, 'idle', { paused: true })
  const notice = 'the queue of e2e/idle is paused; its calls wait for: fnd calls resume e2e/idle'
  const noted = async (line: string) => {
    const { stdout, stderr } = await work.run(line)
    expect(stderr, line).toContain(notice)
    return { id: stdout.trim(), stderr }
  }
  const { id } = await noted('call --async e2e/idle')
  await noted('schedules add e2e/idle @yearly')
  for (const line of [`calls show ${id}`, 'schedules run e2e/idle', 'schedules']) await noted(line)
  const env = { FND_URL: fnd.url, FND_TOKEN: fnd.token }
  await using waiting = Bun.spawn([binary, 'calls', 'result', id], { env, stderr: 'pipe' })
  const { value } = await waiting.stderr.getReader().read()
  expect(new TextDecoder().decode(value)).toContain(notice)
  await work.ok('calls resume e2e/idle')
  expect(await waiting.exited).toBe(0)
})

test.each([
  ['calls retry 01KD9T4M2E7QW3ZB8R5N00A1X4', 'did you mean fnd calls redrive?'],
  ['schedules puase e2e/job', 'did you mean fnd schedules pause?'],
  ['calls ls a b', "too many arguments for 'list'. Expected 1 argument but got 2.\n"],
  ['deploy mail.js --no-check --timeout 10m', '--async-timeout'],
])('fnd %s is refused with %p', async (line, text) => {
  expect(await work.fails(line)).toContain(text)
})

test('a project file may list the methods to queue', async () => {
  using project = new Workspace(fnd, {
    'hook.js': respondsWith('ok'),
    'app.yaml':
      'name: hooks\nfunctions:\n  a: { code: hook.js, async: true, async_methods: [POST, PUT] }',
  })
  await project.ok('deploy --no-check')
  expect(await statusOf(`${fnd.url}/t/hooks/a`, 'PUT')).toBe(202)
  expect(await statusOf(`${fnd.url}/t/hooks/a`)).toBe(200)
})

test('an idempotency key is the same with and without quotes', async () => {
  const { url } = await observer.deploy(fnd, 'once')
  const idOf = async (key: string) =>
    (await enqueue(url, '', { ...later, 'idempotency-key': key })).id
  const ids = [await idOf('"a\\"b"'), await idOf('a"b'), await idOf('"a"')]
  expect(ids.map(id => id === ids[0])).toEqual([true, true, false])
})

test('a function of an input gets a file whole, though curl calls it a form', async () => {
  const { url } = await fnd.deploy('copy', { source: 'export default input => input' })
  const body = Uint8Array.of(0xff, 0xd8, 0, 0x80)
  for (const headers of [{ 'content-type': 'application/x-www-form-urlencoded' }, {}]) {
    expect(await (await fetch(url, { method: 'POST', body, headers })).bytes()).toEqual(body)
  }
})

test('the calls of a renamed function are counted, kept, and run by its successor', async () => {
  const name = (fn: string) =>
    work.write({
      'app.yaml': `name: shop\nfunctions:\n  ${fn}: { code: mail.js, keep_failed: 30d }\n`,
    })
  name('old')
  await work.ok('deploy --no-check')
  await work.ok('calls pause shop/old')
  expect(await work.ok('deploy --prune')).toContain('no changes')
  const url = `${fnd.url}/t/shop/old`
  const [version] = await work.json('versions shop/old')
  const [moved, kept] = [await enqueue(version.url), await enqueue(url)]
  const delayed = await enqueue(url, '', later)

  name('new')
  const notice = 'removing shop/old leaves 3 unfinished calls'
  expect(await work.ok('diff')).toContain(notice)
  expect(await work.ok('deploy --prune --no-check')).toContain(notice)
  const failed = await waitForResult(fnd, delayed)
  expect(failed).toMatchObject({ state: 'failed', function: 'shop/old' })
  expect(Date.parse(failed.kept_until ?? '') - Date.parse(failed.ended_at ?? '')).toBe(
    30 * 86_400_000,
  )
  await Promise.all([moved, kept].map(call => waitForResult(fnd, call)))
  expect(await work.fails('calls redrive --failed shop/old')).toContain('left 3 calls')

  await work.ok(`calls redrive ${moved.id} --to shop/new`)
  expect(await stateOf(fnd, moved)).toMatchObject({ queue_paused: true })
  await work.ok('calls resume shop/new')
  expect(await work.get(`${moved.location}/response?wait=30`)).toBe('sent new')

  name('old')
  await work.ok('deploy --no-check')
  expect(await statusOf(`${kept.location}/redrive`, 'POST')).toBe(401)
  expect(await work.ok('calls redrive --failed shop/old')).toBe('2 calls enqueued again\n')
  expect(await work.get(`${kept.location}/response?wait=30`)).toBe('sent old')
  expect((await stateOf(fnd, delayed)).state).toBe('delayed')

  expect(await work.ok('apps rm shop --recursive --yes')).toContain(
    'shop/old leaves 1 unfinished call,',
  )
  await until(async () => (await stateOf(fnd, delayed)).state === 'failed')
  expect(await work.ok('calls drop --failed shop/old --yes')).toBe('1 call dropped\n')
})
