/** Web services in the compiled fnd: their directory, commands, ports, defaults and checks. */
import { describe, expect, test } from 'bun:test'
import { looksLikeData } from '../../../src/exec/service/written.ts'
import { until } from '../../until.ts'
import { deployService, server, tryService, uploadService } from './setup.ts'
import { testWorkspace } from './workspace-contract.ts'

const fnd = testWorkspace()

test('a new service gets its own defaults on each API, and an existing function none', async () => {
  const defaults = { memory: 512, idle_timeout: 3600, concurrency: 100 }
  const image = await uploadService(fnd)
  const project = await fnd.api('POST', '/fnd/v1/projects', {
    name: 'project',
    functions: [{ name: 'a', image }],
  })
  const created = [
    project.functions[0].fn,
    (await deployService(fnd)).fn,
    await fnd.create('b', image),
  ]
  for (const { id } of created) expect(await fnd.describe(id)).toMatchObject(defaults)

  const { id } = await fnd.deploy('old', { source: 'export default () => 1' })
  await fnd.api('POST', '/fnd/v1/deploys', { app: 'e2e', name: 'old', image })
  expect(await fnd.describe(id)).toMatchObject({ image, memory: 128, idle_timeout: 30 })
})

test('scripts and commands of packages run on the embedded runtime', async () => {
  const scripts = {
    prestart: 'echo $npm_lifecycle_event $npm_package_name > order',
    start: 'yarn first && pnpm run second b && npm run -s --if-present no && npm run serve -- --c',
    first: 'echo first >> order',
    second: 'echo >> order',
    serve: 'npx --yes tool@1',
  }
  const { run } = await deployService(fnd, {
    web: 'npm start',
    cwd: 'apps/web',
    files: {
      'apps/web/package.json': JSON.stringify({ name: 'web', scripts }),
      'node_modules/.bin/tool': `#!/usr/bin/env node${server}`,
    },
  })
  const facts = `[typeof Bun, process.argv.slice(2), fs.readFileSync('order', 'utf8')]`
  expect(await run(facts)).toEqual(['object', ['--c'], 'prestart web\nfirst\nb\n'])
})

test('a pause of the process, as for a snapshot, makes no bind fail', async () => {
  const { run } = await deployService(fnd)
  const errors = await run(`(async () => {
    const script = 'until [ -e done ]; do kill -STOP $PPID; kill -CONT $PPID; done'
    const pauses = Bun.spawn(['sh', '-c', script])
    const errors = new Set()
    for (let port = 7000; port < 7100; port++) {
      try {
        Bun.listen({ hostname: '127.0.0.1', port, socket: { data() {} } }).stop()
        const udp = await Bun.udpSocket({ hostname: '127.0.0.1' })
        udp.close()
      } catch (error) {
        errors.add(error.message)
      }
    }
    fs.writeFileSync('done', '')
    await pauses.exited
    return [...errors]
  })()`)
  expect(errors).toEqual([])
})

test('npm finds a workspace by its name', async () => {
  const { run } = await deployService(fnd, {
    web: 'npm start -w @shop/api',
    files: {
      'apps/api/package.json': JSON.stringify({ name: '@shop/api' }),
      'apps/api/server.js': server,
    },
  })
  expect(await run('process.cwd()')).toEndWith('/apps/api')
})

test('a package that names its main file twice is loaded as Node does', async () => {
  const { run } = await deployService(fnd, {
    files: {
      'node_modules/twice/package.json': '{ "main": "gone.js", "main": "src/last.js" }',
      'node_modules/twice/src/last.js': `module.exports = 'last'`,
    },
  })
  expect(await run(`require('twice')`)).toBe('last')
  expect(await run(`require('absent')`)).toBe('MODULE_NOT_FOUND')
})

test("installed packages win over the runtime's replacements", async () => {
  const exports = { '.': { import: './index.mjs', require: './index.js' } }
  const { run } = await deployService(fnd, {
    files: {
      'node_modules/ws/package.json': JSON.stringify({ exports }),
      'node_modules/ws/index.js': `exports.from = 'require'`,
      'node_modules/ws/index.mjs': `export const from = 'import'; export default 'ws'`,
      'node_modules/undici/package.json': '{}',
      'node_modules/undici/index.js': `module.exports.own = 'undici'`,
      'node_modules/lib/index.js': `module.exports = require('node-fetch')`,
      'node_modules/lib/node_modules/node-fetch/package.json': '{"main":"lib"}',
      'node_modules/lib/node_modules/node-fetch/lib/index.js': `module.exports = 'nested'`,
      'all.mjs': `import ws, { from } from 'ws'; import { own } from 'undici'
        export default [ws, from, own]`,
    },
  })
  expect(await run(`[require('ws').from, require('lib')]`)).toEqual(['require', 'nested'])
  expect(await run(`require('./all.mjs').default`)).toEqual(['ws', 'import', 'undici'])
})

test("the runtime node is the host's, if it fits", async () => {
  const settings = { runtime: 'node' }
  const { run } = await deployService(fnd, { engines: { node: '>=18' } }, { settings })
  expect(await run('typeof Bun')).toBe('undefined')
  expect(await tryService(fnd, { engines: { node: '<4' } }, { settings })).toMatchObject({
    message: expect.stringMatching(/needs Node <4 .*found: \d+/),
    failure: { cause: 'no-runtime' },
  })
})

test('PORT is free and reaches the service itself', async () => {
  const { run } = await deployService(fnd)
  const call = `fetch('http://127.0.0.1:' + process.env.PORT).then(async r => await r.text() === id)`
  expect(await run(call)).toBe(true)
})

test('a fixed port works even if it is taken', async () => {
  const { run } = await deployService(fnd, {}, { config: { LISTEN: String(fnd.port) } })
  expect(await run('request.url')).toBe('/')
})

test('a call does not go to a socket that only tests the port', async () => {
  const first = `const tester = require('net').createServer(socket => {
    socket.destroy()
    tester.close(() => require('./server.js'))
  }).listen(process.env.PORT)`
  const { run } = await deployService(fnd, { web: 'node first.js', files: { 'first.js': first } })
  expect(await run('1')).toBe(1)
})

test('calls move to PORT if another server listened first', async () => {
  const first = `require('http').createServer((request, response) => {
    response.end('"metrics"')
    if (request.method === 'POST') require('./server.js')
  }).listen(${fnd.port})`
  const { run } = await deployService(fnd, { web: 'node first.js', files: { 'first.js': first } })
  expect(await run('1')).toBe('metrics')
  await until(async () => (await run('1')) === 1)
})

describe('a trial', () => {
  test('passes with any response', async () => {
    expect(await tryService(fnd, {}, { config: { STATUS: '500' } })).toMatchObject({
      is_app: true,
      status: 500,
      runtime: 'embedded',
    })
  })

  test.each([
    ['echo out; echo err >&2; exit 3', { cause: 'exit', exit_code: 3, output: /out/ }],
    ['no-such-command', { cause: 'command-not-found', output: /no-such-command/ }],
    ['npm run nothing', { cause: 'command-not-found', output: /has no script "nothing"/ }],
  ])('reports the exit of %s', async (web, { output, ...facts }) => {
    const { failure, message } = await tryService(fnd, { web })
    expect(message).toStartWith('The web service failed to start; check the logs: ')
    expect(failure).toMatchObject({ ...facts, output: expect.stringMatching(output) })
  })

  test('reports a lack of memory', async () => {
    const web = `node -e 'const b = Buffer.alloc(2e8, 1); setInterval(() => b, 1000)'; exit 1`
    const { failure } = await tryService(fnd, { web }, { memory: 64 })
    expect(failure).toMatchObject({ cause: 'out-of-memory' })
  })

  test('reports why no response came in time', async () => {
    const cases = [
      ['not-listening', 'sleep 600', {}],
      ['other-port', 'LISTEN=0 node server.js', {}],
      ['no-response', 'node server.js', { 'health-path': '/hang' }],
      ['unhealthy', 'STATUS=503 node server.js', { 'health-path': '/' }],
    ] as const
    const expectCause = async ([cause, web, more]: (typeof cases)[number]) => {
      // On a busy machine, a short timeout can pass before the server listens.
      for (const seconds of [1, 4, 16]) {
        const settings = { ...more, 'start-timeout': seconds }
        const { failure } = await tryService(fnd, { web }, { settings })
        if (seconds === 16) expect(failure).toMatchObject({ cause })
        else if (Bun.deepMatch({ cause }, failure ?? {})) return
      }
    }
    await Promise.all(cases.map(expectCause))
  })
})

test('the caller of a service that cannot start is not told to update an FDK', async () => {
  const image = await uploadService(fnd, { web: 'exit 3' })
  const { url } = await fnd.create('unstartable', image)
  const headers = { authorization: `Bearer ${fnd.token}` }
  expect(await (await fetch(url, { headers })).json()).toMatchObject({
    code: 'init-failed',
    message: expect.stringMatching(/^The web service failed to start; check the logs: .*3/),
  })
})

test('a failing health path replaces an instance, and a slow call does not', async () => {
  const sick = await deployService(
    fnd,
    {},
    { settings: { 'health-path': '/healthz', 'health-interval': 1 } },
  )
  const slow = await deployService(fnd, {}, { timeout: 4 })
  const instanceId = async () => (await fnd.describe(sick.fn.id)).instances[0]?.id
  await sick.run('id')
  const first = await instanceId()
  const [sickId, slowId] = [await sick.run('status = 503, id'), await slow.run('id')]
  expect((await fetch(`${slow.url}/hang`)).status).toBe(504)
  await until(async () =>
    (await sick.logs()).includes(`GET /healthz got status 503 (Host: ${sick.name}.e2e.localhost`),
  )
  await until(async () => (await instanceId()) !== first)
  expect(await sick.run('id')).not.toBe(sickId)
  expect(await slow.run('id')).toBe(slowId)
})

describe.concurrent('with a strict health check', () => {
  const settings = {
    'health-path': '/up',
    'health-interval': 1,
    'health-timeout': 1,
    'health-retries': 2,
  }
  const block = (ms: number): string => `Bun.sleepSync(${ms})`

  test('a busy server is not replaced', async () => {
    const { run, logs } = await deployService(fnd, {}, { settings })
    expect(await run(`${block(5500)}, id`)).toBe(await run('id'))
    expect(await logs()).not.toContain('replacing')
  })

  test('an instance that is replaced finishes its call', async () => {
    const { run, logs } = await deployService(fnd, {}, { settings })
    const first = await run('id')
    expect(await run('status = 503, Bun.sleep(5000).then(() => id)')).toBe(first)
    await until(async () => (await logs()).includes('ended: a failed health check'))
    expect(await run('id')).not.toBe(first)
  })

  test('a server that hangs is replaced, although it always has a call', async () => {
    const { run, url } = await deployService(fnd, {}, { settings, timeout: 2 })
    const first = await run('id')
    const calls: Promise<unknown>[] = [run(block(600_000))]
    let isReplaced = false
    const visit = async (): Promise<void> => {
      const response = await fetch(url)
      if ((await response.text()) !== first && response.ok) isReplaced = true
    }
    const visitors = setInterval(() => calls.push(visit()), 300)
    await until(() => isReplaced, 'it is replaced', 40_000).finally(() => clearInterval(visitors))
    await Promise.all(calls)
  })
})

test('databases and uploads look like data, caches and build output do not', () => {
  const data = ['instance/app.sqlite', 'notes.txt', 'pages/start', '~/.app/flows.json']
  const other = ['.next/cache/a.db', 'node_modules/a/data/b', 'data/app.log', 'dist/data/a.json']
  expect([...data, ...other, '__pycache__/db.pyc'].filter(looksLikeData)).toEqual(data)
})

test('a written file that is no database is reported too', async () => {
  const { run, logs } = await deployService(fnd)
  await run(`fs.mkdirSync('scans'), fs.writeFileSync('scans/receipt.tiff', 'x')`)
  await until(async () => (await logs()).includes('scans/receipt.tiff, which will not be kept'))
})
