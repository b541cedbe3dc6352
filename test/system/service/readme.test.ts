/** Runs the README's quick start and the guide's first page verbatim, in a fresh clone. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { ShellBlocks } from '../shell-blocks.ts'
import { runSteps, storyMs } from '../story.ts'

const root = resolve(import.meta.dir, '../../..')
const blocks = new ShellBlocks(['README.md', 'docs/guide/first-app.md'])
const dir = mkdtempSync(join(tmpdir(), 'fnd-readme-'))
const clone = join(dir, 'fnd')

let env: Record<string, string | undefined> = {}
let server: Bun.Subprocess | undefined

async function run(script: string): Promise<string> {
  // Port 8080 may be in use. Everything else runs as written.
  const command = script.replaceAll(':8080', `:${new URL(env.FND_URL ?? '').port}`)
  const child = Bun.spawn(['bash', '-ec', command], { cwd: clone, env, stderr: 'inherit' })
  const text = await new Response(child.stdout).text()
  expect({ script, exitCode: await child.exited }).toEqual({ script, exitCode: 0 })
  return text
}

beforeAll(async () => {
  const port = await freePort()
  env = {
    ...process.env,
    FND_LISTEN: `127.0.0.1:${port}`,
    FND_URL: `http://127.0.0.1:${port}`,
    XDG_STATE_HOME: join(dir, 'state'),
    FND_DATA: undefined,
    npm_config_prefer_offline: 'true',
  }
  Bun.spawnSync(['git', 'clone', '--quiet', root, clone], { stderr: 'inherit' })
  // Unpacking every package again would be most of this test. The build still has to install Bun.
  const omitted = ['bun', '@oven', '.cache']
  const packages = readdirSync(join(root, 'node_modules'))
    .filter(name => !omitted.includes(name))
    .map(name => join(root, 'node_modules', name))
  await Bun.$`mkdir node_modules && cp -a ${packages} node_modules`.cwd(clone)
})

afterAll(async () => {
  server?.kill('SIGTERM')
  await server?.exited
  rmSync(dir, { recursive: true, force: true })
})

/** Three commands lead to a running app. */
async function developApp(): Promise<void> {
  const script = blocks.take('Develop an app')
  expect(blocks.take('Run it locally')).toBe(script)
  const [build, init, dev, ...others] = script.trim().split('\n')
  expect(others).toEqual([])
  await run(`${build}\n${init}`)
  const log = join(dir, 'dev.log')
  await Bun.write(log, '')
  await using _dev = Bun.spawn(['bash', '-c', `exec ${dev} &> ${log}`], { cwd: clone, env })
  // It takes another port if 8700 is in use.
  const printedUrl = async () =>
    /http:\/\/web\.shop\.localhost:\d+\//.exec(await Bun.file(log).text())?.[0]
  const url = await until(printedUrl, 'the app is deployed', 60_000)
  expect(await run(`curl ${url}`)).toBe('Hello, world!\n')
}

async function startServer(): Promise<void> {
  expect(blocks.take('Start a server')).toBe('npm start\n')
  server = Bun.spawn(['bash', '-c', 'exec npm start'], {
    cwd: clone,
    env,
    stdout: 'inherit',
    stderr: 'inherit',
  })
  for (;;) {
    const isUp = await fetch(`${env.FND_URL}/healthz`).then(
      response => response.ok,
      () => false,
    )
    if (isUp) break
    expect(server.exitCode).toBeNull()
    await Bun.sleep(100)
  }
}

/** The remaining commands work as written. */
async function runRemainingCommands(): Promise<void> {
  const printed = await run(blocks.take('Deploy') + blocks.take('Look around'))
  expect(printed).toMatch(/Hello, world!\n.*GET \//s)
  expect(printed).toContain(`  curl ${env.FND_URL}/t/default/hello\n`)
  expect(printed).toContain('hello, Ada\n')
  expect(printed).toContain('"sum":6')
  expect(printed).toContain('data: tick 5')
  expect(printed).toContain('isolation')
}

/** A second node joins, and serves a call and the metrics. */
async function joinSecondNode(): Promise<void> {
  const peerPort = Number(new URL(env.FND_URL ?? '').port) + 1
  const port = await freePort()
  const take = () =>
    blocks
      .take('A cluster in a minute')
      .replace(':8081', `:${peerPort}`)
      .replaceAll(':8090', `:${port}`)
  await using _second = Bun.spawn(['bash', '-c', `exec ${take()}`], { cwd: clone, env })
  const isReady = async () => (await fetch(`http://127.0.0.1:${port}/readyz`).catch(() => null))?.ok
  await until(isReady, 'the second node is ready', 60_000)
  expect(await run(take())).toMatch(/Hello from the cluster.*^fnd_/ms)
  // readme-server.test.ts runs this block.
  blocks.take('An app with a database, on your server')
  expect(blocks.remaining).toEqual([])
}

test(
  'the quick start leads from a fresh clone to a cluster',
  async () => {
    await runSteps([developApp, startServer, runRemainingCommands, joinSecondNode])
  },
  storyMs,
)
