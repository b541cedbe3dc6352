/** Workers and Lambda handlers behind a real node's queue, schedules and triggers. */

import { expect, test } from 'bun:test'
import { until } from '../until.ts'
import { sharedFnd } from './fnd.ts'
import { command, deployFiles, examplesOf } from './project.ts'
import { enqueue, stateOf, waitForResult } from './queued.ts'

const fnd = sharedFnd({ FND_HOT_START_TIMEOUT_MSECS: '60000', FND_TRUSTED_PROXIES: '127.0.0.1' })

async function deploy(name: string, code: string) {
  const url = await deployFiles(fnd, { [`${name}.js`]: code }, `${name}.js`)
  const { id } = JSON.parse(await command(fnd, 'fns', 'show', `default/${name}`, '--json'))
  return { url, invoke: `${fnd.url}/invoke/${id}` }
}

const withToken = () => ({ 'fnd-invoke-key': fnd.token })

async function runSchedule(name: string): Promise<string> {
  await command(fnd, 'schedules', 'add', `default/${name}`, '@yearly')
  const id = (await command(fnd, 'schedules', 'run', `default/${name}`)).trim()
  return command(fnd, 'calls', 'result', id)
}

test("the manual's Worker without fetch runs its schedule and its messages", async () => {
  const { url, invoke } = await deploy(
    'jobs',
    examplesOf('docs/topics/existing-code.md').get('jobs.js') ?? '',
  )
  await runSchedule('jobs')
  await until(
    async () => /cleaning up at 2\d{3}-/.test(await command(fnd, 'logs', 'default/jobs')),
    'scheduled() has logged its time',
  )
  const ready = await enqueue(invoke, { isReady: true }, withToken())
  expect((await waitForResult(fnd, ready)).state).toBe('done')
  const early = await enqueue(url, { isReady: false }, withToken())
  await until(async () => (await stateOf(fnd, early)).state === 'delayed', 'the retry is planned')
  expect((await stateOf(fnd, early)).attempts).toMatchObject([{ status: 503 }])
})

test('headers of a caller do not get past fetch', async () => {
  const { url, invoke } = await deploy(
    'site',
    `addEventListener('fetch', event => event.respondWith(new Response(
      'fetch for ' + event.request.headers.get('CF-Connecting-IP'),
      { headers: { 'Content-Encoding': 'gzip' } },
    )))
    addEventListener('scheduled', event => event.waitUntil(Bun.sleep(1)))
    addEventListener('queue', event => event.ackAll())`,
  )
  const claims = { 'fnd-attempt': '1', 'fnd-schedule': 'a', 'fn-http-h-fnd-attempt': '1' }
  const headers = { ...claims, 'cf-connecting-ip': '192.0.2.1', 'fnd-client-address': '192.0.2.1' }
  const textAt = async (target: string, more = {}) =>
    (await fetch(target, { method: 'POST', headers: { ...headers, ...more } })).text()
  expect(await textAt(url)).toBe('fetch for 127.0.0.1')
  expect(await textAt(url, { 'x-forwarded-for': '192.0.2.1, 203.0.113.9' })).toBe(
    'fetch for 203.0.113.9',
  )
  const byId = await (await fetch(invoke, { method: 'POST', headers })).arrayBuffer()
  expect(Buffer.from(Bun.gunzipSync(byId)).toString()).toBe('fetch for 127.0.0.1')

  const resultOf = async (target: string, more = {}) => {
    const { location } = await enqueue(target, '', { ...claims, ...more })
    return (await fetch(`${location}/response?wait=40`)).text()
  }
  expect(await resultOf(url)).toBe('fetch for 127.0.0.1')
  expect(await resultOf(invoke, withToken())).toBe('')
  expect((await runSchedule('site')).trim()).toBe('')
})

test('a Lambda handler gets an EventBridge event from a schedule', async () => {
  await deploy('report', 'export const handler = async event => event.source')
  expect(JSON.parse(await runSchedule('report'))).toBe('aws.events')
})
