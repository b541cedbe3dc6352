/** The commands that a new user runs first, against a real server process. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { lineReader, runCli, spawnCli, startServer } from './run-cli.ts'

// Each test starts processes, on a machine that may be busy with others.
setDefaultTimeout(60_000)

let dir: string
let server: ReturnType<typeof spawnCli>
let url: string
let env: Record<string, string>

const sources = {
  'hello.ts': `export default (input: unknown, ctx: { log?: unknown }) => {
  console.log('greeting', JSON.stringify(input))
  return { hello: input }
}
`,
  'web.ts': `export default {
  fetch: (request: Request) =>
    new Response(request.method + ' ' + new URL(request.url).pathname, { status: 201 }),
}
`,
  'fails.ts': `export default () => { throw new Error('on purpose') }\n`,
}

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'fnd-cli-'))
  for (const [name, text] of Object.entries(sources)) writeFileSync(join(dir, name), text)
  mkdirSync(join(dir, 'tmp'))
  env = { XDG_STATE_HOME: join(dir, 'state'), TMPDIR: join(dir, 'tmp'), DOCKER_HOST: 'none' }
  const started = await startServer(join(dir, 'data'), { cwd: dir, env })
  server = started.process
  url = started.url
  expect(url).toStartWith('http://127.0.0.1:')
})

afterAll(async () => {
  server.kill('SIGKILL')
  await server.exited
  rmSync(dir, { recursive: true })
})

/** Only the address is given: the token is found through the server's record. */
const run = (args: string[], stdin?: string) =>
  runCli(args, {
    cwd: dir,
    env: { ...env, FND_URL: url },
    ...(stdin === undefined ? {} : { stdin }),
  })

describe('a server of the same user', () => {
  test('concurrent deploys share the objects that the first one creates', async () => {
    const deploys = ['hello.ts', 'web.ts', 'hello.ts', 'web.ts'].map(file =>
      run(['deploy', file, '--app', 'herd', '--json']),
    )
    const results = await Promise.all(deploys)
    // Which of them must wait for the app's lock depends on their timing.
    const waits = /^waiting for another deploy of herd.*\n/gm
    expect(
      results.map(({ exitCode, stderr }) => ({ exitCode, stderr: stderr.replace(waits, '') })),
    ).toEqual(results.map(() => ({ exitCode: 0, stderr: '' })))
    const ids = results.map(({ stdout }) => JSON.parse(stdout).fn_id)
    expect(new Set(ids).size).toBe(2)
  })

  test("a failed call's id leads to its error output", async () => {
    await run(['deploy', 'fails.ts'])
    const { exitCode, stderr } = await run(['call', 'default/fails', '-d', 'x'])
    expect(exitCode).toBe(1)
    const [, callId = ''] = /\(call (\w{26})\)/.exec(stderr) ?? []
    expect((await run(['logs', callId])).stdout).toContain('on purpose')
  })

  test('creates, changes and deletes every kind of object', async () => {
    const steps: [string[], string][] = [
      [['apps', 'create', 'shop', '--config', 'A=1'], 'created app shop'],
      [['config', 'set', 'shop', 'B=2'], 'set B'],
      [['config', 'list', 'shop'], 'KEY  VALUE\nA    1\nB    2'],
      [['deploy', 'hello.ts', '--app', 'shop', '--memory', '64'], 'deployed shop/hello'],
      [['fns', 'update', 'shop/hello', '--timeout', '9'], 'updated function shop/hello'],
      [['fns', 'list', 'shop'], '64 MiB  9 s'],
      [['fns', 'show', 'shop/hello'], 'not enforced  network: '],
      [['fns', 'show', 'shop/hello', '--json'], '"isolation": {'],
      [['triggers', 'create', 'shop/hello', 'two', '--path', '/two'], '/t/shop/two'],
      [['triggers', 'list', 'shop'], 'shop/hello/two'],
      [['triggers', 'rm', 'shop/hello/two'], 'deleted trigger'],
      [['fns', 'rm', 'shop/hello', '--yes'], 'deleted function'],
      [['apps', 'rm', 'shop', '--yes'], 'deleted app shop'],
    ]
    for (const [args, text] of steps) {
      const { exitCode, stdout, stderr } = await run(args)
      expect({ args, exitCode, stderr }).toEqual({ args, exitCode: 0, stderr: '' })
      expect(stdout).toContain(text)
    }
  })

  test('doctor and version', async () => {
    const report = JSON.parse((await run(['doctor', '--json'])).stdout)
    expect(report.server).toBe(url)
    expect(report.checks.map((check: { name: string }) => check.name)).toContain('disk')
    expect((await run(['version'])).stdout).toContain(`at ${url}`)
  })
})

test('a deploy that is interrupted leaves no function and no copy of the code', async () => {
  const { promise: isLoading, resolve } = Promise.withResolvers<void>()
  const hang = () => new Promise<Response>(() => resolve())
  const witness = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: hang })
  writeFileSync(join(dir, 'slow.ts'), `await fetch('${witness.url}')\nexport default () => 1`)
  // The next deploy of this app would mention the interrupted one, so no other test uses it.
  const args = ['deploy', 'slow.ts', '--app', 'interrupted', '--url', url]
  await using child = spawnCli(args, { cwd: dir, env })
  await isLoading
  child.kill('SIGINT')
  await child.exited
  void witness.stop(true)
  expect(readdirSync(join(dir, 'tmp')).filter(name => name.startsWith('fnd-deploy-'))).toEqual([])
  expect((await run(['fns', 'list'])).stdout).not.toContain('slow')
})

describe('fnd run', () => {
  test("calls once with piped input, and prints the function's output to stderr", async () => {
    const { exitCode, stdout, stderr } = await run(['run', 'hello.ts'], '{"name":"Ada"}')
    expect(exitCode).toBe(0)
    expect(stdout).toContain('Ada')
    expect(stderr).toContain('greeting')
    const failed = await run(['run', 'fails.ts', '-d', 'x'])
    expect(failed.exitCode).toBe(1)
    expect(failed.stderr).toContain('on purpose')
    const leftovers = readdirSync(join(dir, 'tmp')).filter(name => name.startsWith('fnd-run-'))
    expect(leftovers).toEqual([])
  })

  test('serves until SIGTERM', async () => {
    await using child = spawnCli(['run', 'web.ts', '--json'], { cwd: dir, env })
    const { url: address } = JSON.parse(await firstObject(child.stdout))
    expect((await fetch(address)).status).toBe(201)
    child.kill('SIGTERM')
    expect(await child.exited).toBe(0)
  })

  test('serves the routes of an app', async () => {
    writeFileSync(
      join(dir, 'routes.cjs'),
      `require('node:http').createServer((req, res) => res.end(req.url)).listen(3000)`,
    )
    await using child = spawnCli(['run', 'routes.cjs', '--json'], { cwd: dir, env })
    const { url: address } = JSON.parse(await firstObject(child.stdout))
    expect(await (await fetch(`${address}/users/7`)).text()).toBe('/users/7')
  })

  test('names its own flag when the port is taken', async () => {
    const { stderr } = await run(['run', 'web.ts', '--port', new URL(url).port])
    expect(stderr).toContain('choose another with --port')
  })
})

/** Reads a multi-line JSON document, up to its closing brace. */
async function firstObject(stream: ReadableStream<Uint8Array>): Promise<string> {
  const lines = lineReader(stream)
  let text = ''
  for (let line = await lines(); line !== ''; line = await lines()) {
    text += line
    if (line === '}') return text
  }
  return text
}

describe('programs', () => {
  test('deploy --exec runs any executable that implements the contract', async () => {
    const program = join(dir, 'program')
    mkdirSync(program)
    writeFileSync(
      join(dir, 'program.ts'),
      `import { symlinkSync } from 'node:fs'
const path = process.env.FN_LISTENER.slice('unix:'.length)
const fetch = async request => new Response('program got ' + (await request.text()))
Bun.serve({ unix: path + '.own', fetch })
symlinkSync(path.split('/').at(-1) + '.own', path)
`,
    )
    // A self-contained executable, large enough to exercise the streaming upload.
    const built = await Bun.build({
      entrypoints: [join(dir, 'program.ts')],
      compile: { outfile: join(program, 'run') },
    })
    expect(built.success).toBe(true)
    const deployed = await run(['deploy', '--exec', 'program'])
    expect(deployed).toMatchObject({ exitCode: 0 })
    const called = await run(['call', 'program/program', '-d', 'text'])
    expect(called).toMatchObject({ exitCode: 0, stdout: 'program got text' })
  })
})

test('a drained node fails its readiness check until it is undrained', async () => {
  const ready = async () => {
    const response = await fetch(`${url}/readyz`)
    return { status: response.status, text: await response.text() }
  }
  expect((await ready()).status).toBe(200)
  expect((await run(['nodes', 'drain', '1'])).exitCode).toBe(0)
  const drained = await ready()
  expect(drained.status).toBe(503)
  expect(drained.text).toContain('the node is drained')
  // The admin API still works.
  expect((await run(['apps', 'list'])).exitCode).toBe(0)
  expect((await run(['nodes', 'undrain', '1'])).exitCode).toBe(0)
  expect((await ready()).status).toBe(200)
})

describe('signals', () => {
  test("SIGTERM stops gracefully, and removes the server's record", async () => {
    const state = join(dir, 'own-state')
    const options = { cwd: dir, env: { ...env, XDG_STATE_HOME: state } }
    const started = await startServer(join(dir, 'own-data'), options)
    await using own = started.process
    // The server logs its address just before it handles signals.
    await fetch(`${started.url}/healthz`)
    const records = join(state, 'fnd', 'servers')
    expect(readdirSync(records)).toHaveLength(1)
    own.kill('SIGTERM')
    expect(await own.exited).toBe(0)
    expect(existsSync(records) ? readdirSync(records) : []).toEqual([])
  })
})
