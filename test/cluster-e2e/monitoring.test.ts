/** The history and the spans of calls, on three nodes that export to a mock collector. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import type { WireHistory, WireTop } from '../../src/wire/history.ts'
import { Workspace } from '../deploy/workspace.ts'
import { binary, type Deployed, type Fnd, type FnFields } from '../e2e/fnd.ts'
import { detach, enqueue, waitForResult } from '../e2e/queued.ts'
import { until } from '../until.ts'
import { cli, clusterTimeoutMs, LocalCluster } from './local-cluster.ts'

setDefaultTimeout(120_000)

interface Attribute {
  readonly key: string
  readonly value: object
}

interface Span {
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly name: string
  readonly status: { readonly code?: number }
  /** Its own, and those of its resource. */
  readonly attributes: Readonly<Record<string, unknown>>
}

const spans: Span[] = []
const keys = new Set<string | null>()
const collector = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  async fetch(request) {
    keys.add(request.headers.get('x-key'))
    for (const { resource, scopeSpans } of JSON.parse(await request.text()).resourceSpans) {
      for (const span of scopeSpans[0].spans) {
        const all: Attribute[] = [...resource.attributes, ...span.attributes]
        const pairs = all.map(({ key, value }) => [key, Object.values(value)[0]])
        spans.push({ ...span, attributes: Object.fromEntries(pairs) })
      }
    }
    return Response.json({})
  },
})

const source = `export default { async fetch(request) {
  const order = await request.text()
  if (order === 'throw') throw new Error('no')
  if (order === 'exit') process.exit(1)
  const first = order === 'retry' && request.headers.get('fnd-attempt') === '1'
  const seen = { ...Object.fromEntries(request.headers), env: JSON.stringify(process.env) }
  return Response.json(seen, { status: first ? 503 : Number(order) || 200 })
} }`

let cluster: LocalCluster
let image: string

beforeAll(async () => {
  cluster = await LocalCluster.start(3, {
    OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${collector.port}`,
    OTEL_EXPORTER_OTLP_PROTOCOL: 'http/json',
    OTEL_EXPORTER_OTLP_HEADERS: 'x-key=open%20sesame',
    OTEL_SERVICE_NAME: 'edge',
    OTEL_BSP_SCHEDULE_DELAY: '20',
    FND_SPARE_WORKERS: '0',
    FND_HOT_START_TIMEOUT_MSECS: '60000',
  })
  image = await cluster.node(0).upload({ source })
}, clusterTimeoutMs * 2)
afterAll(async () => {
  await cluster?.[Symbol.asyncDispose]()
  await collector.stop(true)
})

async function create(app: string, name: string, fields: FnFields = {}): Promise<Deployed> {
  const fn = await cluster.node(0).create(name, image, { app, idle_timeout: 600, ...fields })
  for (const node of cluster.nodes) await node.api('GET', `/v2/fns/${fn.id}`)
  return fn
}

const urlAt = (node: Fnd, { url }: Deployed) => node.url + new URL(url).pathname
const post = (url: string, body = '', headers = {}) => fetch(url, { method: 'POST', body, headers })
const callerId = 'cd'.repeat(8)

function newTrace(flags = '01') {
  const id = crypto.randomUUID().replaceAll('-', '')
  return { id, headers: { traceparent: `00-${id}-${callerId}-${flags}`, tracestate: 'shop=7' } }
}

/** Waits for a number of `run` spans, and for all spans above them. */
function spansOf(traceId: string, runs: number): Promise<Span[]> {
  return until(() => {
    const own = spans.filter(span => span.traceId === traceId)
    const ids = [callerId, ...own.map(({ spanId }) => spanId)]
    const isWhole = own.every(({ parentSpanId = '' }) => ids.includes(parentSpanId))
    return isWhole && own.filter(({ name }) => name === 'run').length === runs && own
  }, 'the spans arrive')
}

function pathOf(span: Span): string {
  const parent = spans.find(({ spanId }) => spanId === span.parentSpanId)
  const name = span.name + (span.status.code === 2 ? '!' : '')
  return parent === undefined ? name : `${pathOf(parent)} > ${name}`
}

test('a forwarded call is one trace, and counts once', async () => {
  const fn = await create('web', 'page')
  const seenPaths = new Set<string>()
  let calls = 0
  const isForwarded = async () => {
    const trace = newTrace()
    const response = await post(urlAt(cluster.node(calls++ % 3), fn), '', trace.headers)
    const seen = (await response.json()) as Record<string, string>
    const own = await spansOf(trace.id, 1)
    const [call, run] = ['call web/page', 'run'].map(name => own.find(one => one.name === name))
    expect(seen).toMatchObject({
      traceparent: `00-${trace.id}-${run?.spanId}-01`,
      tracestate: 'shop=7',
    })
    expect(seen.env).not.toMatch(/sesame|OTEL/)
    expect(call?.attributes).toMatchObject({
      'service.name': 'edge',
      'faas.invocation_id': response.headers.get('fn-call-id'),
    })
    expect(own.find(({ name }) => name === 'placement')?.attributes['fnd.placement.node']).toBe(
      run?.attributes['fnd.node.id'],
    )
    for (const span of own) seenPaths.add(pathOf(span))
    return call?.attributes['fnd.node.id'] !== run?.attributes['fnd.node.id']
  }
  await until(isForwarded, 'a call is forwarded')
  expect([...seenPaths].sort()).toEqual(
    ['', ' > cold start', ' > placement', ' > queue', ' > run'].map(end => `call web/page${end}`),
  )
  expect([...keys]).toEqual(['open sesame'])

  const unsampled = newTrace('00')
  const seen = await (await post(fn.url, '', unsampled.headers)).json()
  expect(seen).toMatchObject({
    traceparent: expect.stringMatching(new RegExp(`^00-${unsampled.id}-.*-00$`)),
  })
  for (const node of cluster.nodes) {
    const { total }: WireHistory = await node.api('GET', `/fnd/v1/history?fn_id=${fn.id}`)
    expect(total).toMatchObject({ calls: calls + 1, errors: 0 })
    expect(total.cold_starts).toBeGreaterThan(0)
  }
})

test('the attempts of a queued call and its destination continue its trace', async () => {
  await create('jobs', 'next')
  const settings = { 'retry-delay': '20ms', 'on-success': 'next' }
  const fn = await create('jobs', 'first', { settings })
  const trace = newTrace()
  await enqueue(urlAt(cluster.node(1), fn), 'retry', trace.headers)
  const paths = (await spansOf(trace.id, 3)).map(pathOf).filter(path => /(run!?|queue)$/.test(path))
  const attempt = 'enqueue jobs/first > attempt jobs/first'
  expect(paths.sort()).toEqual([
    `${attempt} > queue`,
    `${attempt} > run`,
    `${attempt} > run > attempt jobs/next > queue`,
    `${attempt} > run > attempt jobs/next > run`,
    `${attempt}! > queue`,
    `${attempt}! > run!`,
  ])
})

test('fnd top puts the failing function first, and counts a queue once', async () => {
  const [node, bad] = [cluster.node(0), await create('shop', 'bad')]
  for (const order of ['200', '404', '500', '599', 'throw', 'exit']) await post(bad.url, order)
  const held = await create('shop', 'held', { settings: { paused: true, 'max-waiting': 4 } })
  for (let count = 0; count < 4; count += 1) await enqueue(held.url)
  const rejected = await create('shop', 'rejected')
  await waitForResult(node, await enqueue(rejected.url, '422'))

  const top = await until(async () => {
    const found: WireTop = await cluster.node(2).api('GET', `/fnd/v1/top?app_id=${bad.appId}`)
    return found.items.some(one => one.queue_failures > 0 && one.queue_failed > 0) && found
  }, 'the failed call is known')
  expect(top.items).toMatchObject([
    { function: 'shop/bad', problem: 'failing', calls: 6, errors: 4, last_error: 'function-died' },
    { function: 'shop/rejected', problem: 'failing', calls: 1, errors: 0, queue_failures: 1 },
    { function: 'shop/held', problem: 'paused', calls: 0, queue_depth: 4 },
  ])
  expect((await detach(held.url)).status).toBe(429)
  for (const each of cluster.nodes) await each.api('GET', '/fnd/v1/top')
  const { total } = await node.api('GET', `/fnd/v1/history?fn_id=${held.id}`)
  expect(total).toMatchObject({ calls: 1, errors: 1, last_error: 'queue-full', queue_depth: 4 })

  expect((await cli(node, 'top', 'shop', '-n', '1')).stdout).toMatch(
    /^NAME .*\nshop\/bad +6 +4 \(66%\) .* function-died \S+ ago\nand 2 more\n\n.*code 1\n$/,
  )
  expect((await cli(node, 'fns', 'show', 'shop/bad')).stdout).toMatch(
    /\nlast hour +6 calls, 4 errors \(66%\), \d cold starts?\n +p50 .*\nlast day +6 calls/,
  )
})

test('fnd top shows what the processes of a service use, through any node', async () => {
  using work = new Workspace(cluster.node(0), {
    Procfile: 'web: node web.cjs\nspin: node spin.cjs',
    'web.cjs': `require('node:http').createServer((_, out) => out.end()).listen(process.env.PORT)`,
    'spin.cjs': 'const kept = Buffer.alloc(100e6, 1); for (;;) kept[0]++',
  })
  await work.ok('deploy . --app busy --name site --memory 512')
  for (const node of cluster.nodes) {
    const items = await until(async () => {
      const usage = await node.api('GET', '/fnd/v1/service-usage')
      return usage.items[0]?.memory_bytes > 100e6 && usage.items[0].cpu_cores > 0 && usage.items
    }, 'the worker has its memory, and computes')
    expect(items[0]).toMatchObject({ function: 'busy/site', type: 'spin', running: 1 })
    expect(items[0].memory_bytes).toBeWithin(100e6, 400e6)
    expect(items[0].cpu_cores).toBeWithin(0.001, 2)
  }
  expect(await work.ok('top busy')).toMatch(/\nbusy\/site \(spin\) +1 +\d{2,3} MiB +\d+%/)
  expect((await cluster.node(1).api('GET', '/fnd/v1/service-usage?app_id=other')).items).toEqual([])
  await work.ok('apps rm busy --recursive --yes')
})

test('on a terminal, fnd top shows new calls', async () => {
  await post((await create('live', 'page')).url)
  const node = cluster.node(0)
  let screen = ''
  await using terminal = new Bun.Terminal({ data: (_, bytes) => (screen += Buffer.from(bytes)) })
  const args = [binary, 'top', 'live', '--url', node.url, '--token', node.token]
  await using _top = Bun.spawn(args, { env: node.environment, terminal })
  await until(() => screen.includes('live/page'), 'the first frame is drawn')
  await post(`${node.url}/t/live/page`, '503')
  await until(() => screen.includes('status 503'), 'the error is shown')
})

test('a stopped node is reported as missing, and has its history when it returns', async () => {
  const fn = await create('kept', 'page')
  for (let at = 0; at < 11; at++) await post(urlAt(cluster.node(at % 3), fn), at ? '' : '500')
  const read = (node: Fnd): Promise<WireHistory> => node.api('GET', '/fnd/v1/history')
  const before = await read(cluster.node(0))
  const { node_id: id } = await cluster.node(0).api('GET', '/fnd/v1/status')
  await cluster.node(0).stop()
  expect((await read(cluster.node(1))).missing_nodes).toEqual([id])
  const { stderr } = await cli(cluster.node(1), 'top')
  expect(stderr).toBe(`warning: node ${id} did not respond; the result is incomplete\n`)
  for (const at of [1, 2]) await cluster.node(at).stop()
  await Promise.all(cluster.nodes.map(node => node.start()))
  const after = await until(async () => {
    const found = await read(cluster.node(1))
    return found.missing_nodes.length === 0 && found
  }, 'all nodes respond')
  const { calls, errors, p50_ms, last_error_at } = before.total
  expect(calls).toBeGreaterThan(10)
  expect(after.total).toMatchObject({ calls, errors, p50_ms, last_error_at })
  await cluster.waitUntilHealthy()
})
