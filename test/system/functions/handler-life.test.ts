/** A call lasts as long as its handler, in every form and on both runtimes. */
import { afterAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { join } from 'node:path'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { binary, Fnd, programOf, sharedFnd } from '../../e2e/fnd.ts'
import { command, deployFiles, fnIdOf } from '../../e2e/project.ts'
import { until } from '../../until.ts'
import { patient } from '../on-node/servers.ts'
import { Notebook, workSource } from './notebook.ts'

setDefaultTimeout(180_000)

/** Long enough for fnd to notice a disconnect, and to stop an instance that it takes for idle. */
const temptingMs = 1500

const serve = (listener: string) =>
  `import { createServer } from 'node:http'\ncreateServer(${listener}).listen(3000)`
const key = "req.headers['x-key']"

/** Their responses end after their work. */
const forms = {
  plain: 'export default async input => work(input)',
  fetch: `export default { async fetch(request) {
    const key = await request.text()
    request.signal.onabort = () => note(key + '/aborted')
    await work(key)
    return new Response()
  } }`,
  hono: `import { Hono } from 'hono'
    export default new Hono().post('/', async c => c.json(await work(await c.req.text()) ?? 1))`,
  lambda: 'export const handler = async event => work(event.body)',
  callback: `export const handler = (event, context, callback) => {
    work(event.body).then(() => callback(null, 'ok'))
  }`,
  streaming: `import { pipeline } from 'node:stream/promises'
    export const handler = awslambda.streamifyResponse(async (event, stream) => {
      await pipeline(async function* () {
        yield 'first'
        await note(event.body + '/begun')
        for (let i = 0; i < 50; i++) yield 'x'.repeat(100_000)
      }, stream)
      await note(event.body + '/done')
    })`,
  vercel: `export default async (req, res) => res.json(await work(${key}) ?? 1)`,
  express: serve(`(req, res) => { work(${key}).then(() => res.end()) }`),
  progress: serve(`(req, res) => { res.write('working'); work(${key}).then(() => res.end()) }`),
}

const embeddedForms = {
  bun: `Bun.serve({ routes: { '/': async req => new Response(await work(await req.text())) } })`,
  fdk: `import fdk from '@fnproject/fdk'
    fdk.handle(async key => await work(key) ?? 1, { inputMode: 'string' })`,
}

const lateRoute = (express: string) => `import express from '${express}'
  const router = express.Router().post('/', async (req, res) => {
    res.end('ok')
    await work(${key})
  })
  express().use(async (req, res, next) => next()).use(router).listen(3000)`

/** They respond first. */
const lateForms = {
  'late-stream': `export const handler = awslambda.streamifyResponse(async (event, stream) => {
    stream.end('ok')
    await work(event.body)
  })`,
  'late-callback': `export const handler = (event, context, callback) => {
    callback(null, 'ok')
    work(event.body)
  }`,
  'late-vercel': `export default async (req, res) => { res.end('ok'); await work(${key}) }`,
  'late-express': lateRoute('express'),
  'late-express-4': lateRoute('express-4'),
}

/** They leave work behind that nothing awaits if the request's key is `floats`. */
const float = (from: string) => `if (${from} === 'floats') setTimeout(() => {}, 100_000)`
const floatingForms = {
  fetch: `export default { fetch(request) {
    ${float("request.headers.get('x-key')")}
    return new Response()
  } }`,
  server: serve(`(req, res) => { ${float(key)}; res.end() }`),
}

const notebook = new Notebook()
const fnd = sharedFnd(patient)
afterAll(() => notebook[Symbol.asyncDispose]())

async function deployTo(node: Fnd, name: string, code: string, ...flags: string[]) {
  const files = { [`${name}.mjs`]: workSource + code }
  const config = ['--config', `NOTEBOOK=${notebook.url}`]
  const url = await deployFiles(node, files, `${name}.mjs`, ...config, ...flags)
  const id = await fnIdOf(node, name)
  return {
    url,
    status: () => node.describe(id),
    logs: () => command(node, 'logs', `default/${name}`),
    replace: () => node.api('PUT', `/v2/fns/${id}`, { config: { CHANGED: crypto.randomUUID() } }),
  }
}

describe.each(['embedded', 'node'])('on the runtime %s', runtime => {
  const deploy = (name: string, code: string, ...flags: string[]) =>
    deployTo(fnd, `${runtime}-${name}`, code, '--runtime', runtime, ...flags)
  const all = { ...forms, ...(runtime === 'embedded' && embeddedForms) }

  test.each(Object.entries(all))('%s runs on without its caller', async (name, code) => {
    const fn = await deploy(name, code, '--concurrency', '1')
    const [first, second] = [`${runtime}-${name}-1`, `${runtime}-${name}-2`]
    await notebook.callAndLeave(fn.url, first)
    if (name === 'fetch') await notebook.waitFor(`${first}/aborted`)
    await Bun.sleep(temptingMs / 3)
    const { busy, instances } = await fn.status()
    expect(busy).toBe(1)
    await notebook.finish(first)
    await until(async () => (await fn.status()).busy === 0, 'the slot is free', 10_000)
    expect((await fn.status()).instances.map(({ id }) => id)).toEqual(instances.map(({ id }) => id))

    await notebook.callAndLeave(fn.url, second)
    await fn.replace()
    await Bun.sleep(temptingMs)
    await notebook.finish(second)
    expect(await fn.logs()).not.toMatch(/fnd:|Error/)
  })

  test.each(Object.entries(lateForms))('%s is awaited at the idle timeout', async (name, code) => {
    const fn = await deploy(name, code, '--idle-timeout', '1')
    const body = `${runtime}-${name}`
    const response = await fetch(fn.url, { method: 'POST', body, headers: { 'x-key': body } })
    expect(await response.text()).toBe('ok')
    await Bun.sleep(2 * temptingMs)
    await notebook.finish(body)
    await until(async () => (await fn.status()).instances.length === 0, 'it has stopped', 10_000)
    expect(await fn.logs()).not.toContain('fnd:')
  })

  test.each(Object.entries(floatingForms))('a stop reports what %s left', async (name, code) => {
    const fn = await deploy(`floating-${name}`, code)
    const callAndStop = async (value: string) => {
      const { headers } = await fetch(fn.url, { headers: { 'x-key': value } })
      const [old] = (await fn.status()).instances
      await fn.replace()
      await until(async () => (await fn.status()).instances.every(({ id }) => id !== old?.id))
      return () => command(fnd, 'logs', `${headers.get('fn-call-id')}`)
    }
    await callAndStop('ends')
    const logsOfCall = await callAndStop('floats')
    await until(async () => (await logsOfCall()).includes('other work was pending'))
    expect((await fn.logs()).match(/fnd:/g)).toHaveLength(1)
  })

  test('a handler without a caller is stopped at its timeout, and its log says so', async () => {
    const fn = await deploy('overdue', forms.lambda, '--timeout', '3')
    await notebook.callAndLeave(fn.url, `${runtime}-overdue`)
    await until(async () => (await fn.status()).instances.length === 0, 'it has stopped')
    expect(await fn.logs()).toMatch(/stopping the instance, because the call \w+ has exceeded its/)
  })

  test('an open connection delays a stop after a callback only until the timeout', async () => {
    const code = `setInterval(() => {}, 1000)
      export const handler = (event, context, callback) => callback(null, 'ok')`
    const fn = await deploy('pool', code, '--timeout', '2', '--idle-timeout', '1')
    expect((await fetch(fn.url)).status).toBe(200)
    await until(async () => (await fn.logs()).includes('callbackWaitsForEmptyEventLoop'))
  })

  test('streams and long polls that notice the disconnect keep their instance', async () => {
    const listener = `(req, res) => {
      if (${key}.endsWith('stream')) res.write('event')
      req.resume()
      res.on('close', () => note(${key} + '/closed'))
      setTimeout(() => note(${key} + '/begun'), 100)
    }`
    const fn = await deploy('polls', serve(listener), '--timeout', '4', '--concurrency', '1')
    for (const name of [`${runtime}-stream`, `${runtime}-poll`]) {
      await notebook.callAndLeave(fn.url, name)
      await notebook.waitFor(`${name}/closed`)
      await until(async () => (await fn.status()).busy === 0, 'the slot is free')
    }
    expect((await fn.status()).idle).toBe(1)
    expect(await fn.logs()).not.toContain('fnd:')
  })
})

test('a program runs on without its caller, also in the middle of its response', async () => {
  const script = `${workSource}
    Bun.serve({ port: 8080, fetch: request => new Response(async function* () {
      yield 'first'
      await work(request.headers.get('x-key'))
      yield 'last'
    }) })`
  const config = { NOTEBOOK: notebook.url }
  const fn = await fnd.deploy('program', programOf(script), { config, idle_timeout: 1 })
  await notebook.callAndLeave(fn.url, 'program')
  await Bun.sleep(2 * temptingMs)
  expect((await fnd.describe(fn.id)).busy).toBe(1)
  await notebook.finish('program')
  await until(async () => (await fnd.describe(fn.id)).busy === 0, 'the slot is free', 10_000)
})

test('a handler runs on when its caller resets an HTTP/2 stream', async () => {
  await using own = await Fnd.start(patient)
  const { pathname } = new URL((await deployTo(own, 'order', forms.lambda)).url)
  await own.stop()
  const tls = join(import.meta.dir, '../../exec/fixtures/tls/localhost')
  await own.start('env', [`FND_TLS_CERT_FILE=${tls}.pem`, `FND_TLS_KEY_FILE=${tls}.key`, binary])
  await notebook.callAndLeave(own.url + pathname, 'reset', 'h2')
  await Bun.sleep(temptingMs)
  await notebook.finish('reset')
})

test('in a cluster, it outlasts a forwarded caller, a drain and the stop of fnd', async () => {
  await using cluster = await LocalCluster.start(3, patient)
  const { url } = await deployTo(cluster.node(0), 'order', forms.lambda, '--volume', '/data')
  const { pathname } = new URL(url)
  // Only the home of the volume runs the function, so the other nodes forward their calls.
  for (const [at, node] of cluster.nodes.entries()) {
    await notebook.callAndLeave(node.url + pathname, `forwarded-${at}`)
    await Bun.sleep(temptingMs / 3)
    await notebook.finish(`forwarded-${at}`)
  }

  const free = await deployTo(cluster.node(0), 'free', forms.lambda)
  await notebook.callAndLeave(free.url, 'drained')
  const busy = await Promise.all(cluster.nodes.map(node => node.metric('fn_running')))
  const draining = command(cluster.node(0), 'nodes', 'drain', `${Math.max(0, busy.indexOf(1)) + 1}`)
  await Bun.sleep(2 * temptingMs)
  await notebook.finish('drained')
  await draining

  await notebook.callAndLeave(free.url, 'stopped')
  const stopping = Promise.all(cluster.nodes.map(node => node.stop()))
  await Bun.sleep(2 * temptingMs)
  await notebook.finish('stopped')
  await stopping
})
