/** `fnd backup`, `restore` and `recover`, against a real server process. */
import { afterAll, afterEach, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runCli, type spawnCli, startServer } from './run-cli.ts'

// Each test starts processes, on a machine that may be busy with others.
setDefaultTimeout(120_000)

let dir: string
let env: Record<string, string>
let server: ReturnType<typeof spawnCli> | undefined

const run = (args: string[], stdin?: string) =>
  runCli(args, { cwd: dir, env, ...(stdin === undefined ? {} : { stdin }) })

/** Starts a server on a data directory of this test, and points the command line to it. */
async function start(data: string): Promise<void> {
  const started = await startServer(data, { cwd: dir, env })
  server = started.process
  env = { ...env, FND_URL: started.url }
}

async function stop(): Promise<void> {
  server?.kill('SIGTERM')
  expect(await server?.exited).toBe(0)
}

async function clusterOf(): Promise<{ id: string; voters: number[]; health: string }> {
  return JSON.parse((await run(['status', '--json'])).stdout).cluster
}

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'fnd-offline-'))
  env = { XDG_STATE_HOME: join(dir, 'state'), FND_SPARE_WORKERS: '0', DOCKER_HOST: 'none' }
  writeFileSync(join(dir, 'hello.ts'), 'export default (input: unknown) => ({ hello: input })\n')
  await start('first')
  expect(await run(['deploy', 'hello.ts', '--app', 'shop'])).toMatchObject({ exitCode: 0 })
  expect(await run(['backup', 'shop.backup'])).toMatchObject({ exitCode: 0 })
  await stop()
})

afterEach(async () => {
  server?.kill('SIGKILL')
  await server?.exited
})
afterAll(() => rmSync(dir, { recursive: true }))

test('a backup of a running server restores to a new cluster with the same functions', async () => {
  await start('first')
  const old = await clusterOf()
  const saved = await run(['backup', 'fnd.backup', '--json'])
  expect(saved).toMatchObject({ exitCode: 0, stderr: '' })
  expect(JSON.parse(saved.stdout).bytes).toBe(statSync(join(dir, 'fnd.backup')).size)
  await stop()
  const restored = await run(['restore', 'fnd.backup', '--data', 'second'])
  expect(restored).toMatchObject({ exitCode: 0, stderr: '' })
  expect(restored.stdout).toContain('start it with: fnd --data second')
  await start('second')
  const response = await run(['call', 'shop/hello', '-d', '"again"'])
  expect(response.stdout).toContain('again')
  const found = await clusterOf()
  expect(found.health).toBe('healthy')
  expect(found.id).not.toBe(old.id)
  // The admin token is kept, so that clients need no new one.
  const token = (data: string) => readFileSync(join(dir, data, 'admin.token'), 'utf8')
  expect(token('second')).toBe(token('first'))
  // The node accepts changes too.
  expect((await run(['apps', 'create', 'more'])).exitCode).toBe(0)
})

test('recover refuses while the server runs, and without confirmation', async () => {
  await start('first')
  const running = await run(['recover', '--data', 'first', '--yes'])
  expect(running.exitCode).toBe(1)
  expect(running.stderr).toContain('in use by another fnd')
  await stop()
  const unconfirmed = await run(['recover', '--data', 'first'])
  expect(unconfirmed.exitCode).toBe(2)
  expect(unconfirmed.stderr).toContain('are lost permanently')
  expect(unconfirmed.stderr).toContain('pass --yes')
  const nothing = await run(['recover', '--data', 'nowhere', '--yes'])
  expect(nothing.stderr).toContain('is not an fnd data directory')
  expect(existsSync(join(dir, 'nowhere'))).toBe(false)
})

test('recover creates a new cluster from the existing data, and can be repeated', async () => {
  expect((await run(['restore', 'shop.backup', '--data', 'lost'])).exitCode).toBe(0)
  await start('lost')
  expect((await run(['apps', 'create', 'more'])).exitCode).toBe(0)
  const before = await clusterOf()
  await stop()
  cpSync(join(dir, 'lost'), join(dir, 'copy'), { recursive: true })
  for (const data of ['lost', 'lost', 'copy']) {
    const recovered = await run(['recover', '--data', data, '--yes', '--json'])
    expect(recovered.exitCode).toBe(0)
    expect(recovered.stderr).toMatch(/Its log ends at entry \d+ of term \d+/)
    expect(JSON.parse(recovered.stdout).clusterId).not.toBe(before.id)
  }
  await start('lost')
  const after = await clusterOf()
  expect(after.id).not.toBe(before.id)
  expect(after).toMatchObject({ health: 'healthy' })
  expect(after.voters).toHaveLength(1)
  expect((await run(['call', 'shop/hello', '-d', '1'])).stdout).toContain('hello')
  expect((await run(['apps', 'list'])).stdout).toContain('more')
  expect((await run(['apps', 'create', 'yet-more'])).exitCode).toBe(0)
})
