/** One node without a collector, and one whose collector fails. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { enqueue, Observer, waitForResult } from '../e2e/queued.ts'
import { shared } from '../shared.ts'
import { until } from '../until.ts'

setDefaultTimeout(120_000)

const trace = { traceparent: `00-${'ab'.repeat(16)}-${'cd'.repeat(8)}-01`, tracestate: 'a=1, b=2' }
const patient = { FND_HOT_START_TIMEOUT_MSECS: '60000', FND_SPARE_WORKERS: '0' }
const fnd = sharedFnd({ ...patient, FND_MAX_WAITING_PER_FN: '1' })
const observer = shared(new Observer())

test('without a collector, the context passes unchanged through a batch and a retry', async () => {
  const fn = await observer.deploy(fnd, 'job', { 'on-success': observer.hook })
  const lines = [{ body: { statuses: [503] } }, { headers: { traceparent: 'own' } }]
  const body = lines.map(line => JSON.stringify(line)).join('\n')
  await fetch(`${fn.invokeUrl}/batch`, { method: 'POST', body, headers: trace })
  const events = await observer.waitForEvents(3, trace.traceparent, 'traceparent')
  expect(events.map(({ event, headers }) => `${event} ${headers.tracestate}`)).toEqual(
    ['began', 'began', 'hook'].map(event => `${event} ${trace.tracestate}`),
  )
  const own = await observer.waitForEvents(2, 'own', 'traceparent')
  expect(own.map(({ headers }) => headers.tracestate)).toEqual([undefined, undefined])
})

test.each([
  ['context', 'export default (input, ctx) => ctx.traceContext'],
  ['lambda', 'export const handler = async (event, context) => context.traceContext'],
  [
    'sqs',
    `export const handler = async ({ Records }) => ({
      traceparent: Records[0].messageAttributes.traceparent.stringValue,
      tracestate: Records[0].messageAttributes.tracestate.stringValue,
    })`,
  ],
  [
    'worker',
    `export default { queue(batch, env, { traceContext }) {
      if (traceContext.tracestate !== 'a=1, b=2') throw new Error('no context')
    } }`,
  ],
])('a function without request headers gets the context: %s', async (name, source) => {
  const fn = await fnd.deploy(name, { source })
  const headers = { ...trace, 'fnd-invoke-key': fnd.token }
  const call = await enqueue(name === 'context' ? fn.url : fn.invokeUrl, 'text', headers)
  expect(await waitForResult(fnd, call)).toMatchObject({ state: 'done' })
  if (name === 'worker') return
  expect(await (await fetch(`${call.location}/response`)).json()).toEqual(trace)
})

test('overload, a failed start and the 5xx of an app are errors in the history', async () => {
  const totalOf = async ({ id }: { id: string }) =>
    (await fnd.api('GET', `/fnd/v1/history?fn_id=${id}`)).total
  const busy = await observer.deploy(fnd, 'busy', { concurrency: 1, 'max-instances': 1 })
  const hold = () => fetch(busy.url, { method: 'POST', body: '{"hold":true}' })
  const ignore = (response: Promise<Response>) => response.catch(() => undefined)
  void ignore(hold())
  await until(() => observer.events.some(({ event }) => event === 'held'), 'the slot is taken')
  expect((await Promise.race([ignore(hold()), ignore(hold())]))?.status).toBe(503)
  expect(await totalOf(busy)).toMatchObject({ calls: 1, errors: 1, last_error: 'busy' })

  const broken = await fnd.deploy('broken', { source: 'process.exit(1)' })
  await fetch(broken.url)
  expect(await totalOf(broken)).toMatchObject({ calls: 1, errors: 1 })

  const source = `import { createServer } from 'node:http'
    export default createServer((req, res) => res.writeHead(507).end())`
  const app = await fnd.deploy('app', { source })
  await fetch(app.url)
  await fetch(app.invokeUrl, { method: 'POST' })
  expect(await totalOf(app)).toMatchObject({ calls: 2, errors: 2, last_error: '507' })
})

test('a failing collector is logged once and counted; a hanging one stops nothing', async () => {
  const requests: { type: string | null; text: string }[] = []
  let isHanging = false
  const collector = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    async fetch(request) {
      requests.push({ type: request.headers.get('content-type'), text: await request.text() })
      if (isHanging) await new Promise(resolve => request.signal.addEventListener('abort', resolve))
      return new Response(null, { status: 401 })
    },
  })
  using _stop = { [Symbol.dispose]: () => void collector.stop(true) }
  await using node = await Fnd.start({
    ...patient,
    OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: `http://127.0.0.1:${collector.port}/spans?key=sesame`,
    OTEL_EXPORTER_OTLP_TIMEOUT: '600000',
    OTEL_BSP_SCHEDULE_DELAY: '10',
    OTEL_BSP_MAX_QUEUE_SIZE: '20',
  })
  const fn = await node.deploy('hello', { source: 'export default () => "hi"' })
  const callUntil = (outcome: string, count: number) =>
    until(async () => {
      expect(await (await fetch(fn.url)).text()).toBe('hi')
      const text = await (await fetch(`${node.url}/metrics`)).text()
      return Number(new RegExp(`spans_total{outcome="${outcome}"} (\\d+)`).exec(text)?.[1]) > count
    }, `spans have ${outcome}`)
  await callUntil('failed', 20)
  expect(requests[0]).toEqual({
    type: 'application/x-protobuf',
    text: expect.stringContaining('call e2e/hello'),
  })
  isHanging = true
  await callUntil('dropped', 100)
  expect(await node.stop()).toBe(0)
  expect(node.logText().match(/spans do not reach/g)).toHaveLength(1)
  expect(node.logText()).toContain('it responded with status 401')
  expect(node.logText()).not.toContain('sesame')
})
