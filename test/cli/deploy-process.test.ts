/** Deploys that need their own process: with another environment, or until a signal. */
import { afterAll, beforeEach, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { chmodSync, cpSync, mkdtempSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { scratchDir, treeMaker } from '../files.ts'
import { until } from '../until.ts'
import { onlyBundle } from './deploy-files.ts'
import { openDeployServer } from './deploy-server.ts'
import { bareEnv, cliBinary, lineReader, runCli, spawnCli } from './run-cli.ts'

// Each test starts processes, on a machine that may be busy with others.
setDefaultTimeout(60_000)

const server = await openDeployServer()
const dir = scratchDir()
const tree = treeMaker(dir)
beforeEach(() => server.reset())
afterAll(() => server.close())

const run = (args: readonly string[], cwd: string) =>
  runCli(['deploy', '--no-check', ...args], { server, cwd })

test('the same source gives the same bundle in another directory', async () => {
  const one = tree({
    'package.json': '{"name":"x"}',
    'src/a.ts': [
      "import { b } from './b.ts'",
      'export default () => [b, __dirname, process.env.NODE_ENV]',
    ].join('\n'),
    'src/b.ts': 'export const b = 1\n',
  })
  const two = mkdtempSync(join(dir, 'deeper-'))
  cpSync(one, join(two, 'copy'), { recursive: true })
  await run(['src/a.ts'], one)
  await run([join(two, 'copy/src/a.ts')], '/')
  const env = { NODE_ENV: 'test', TZ: 'Asia/Tokyo' }
  await runCli(['deploy', '--no-check', 'a.ts'], { server, cwd: join(two, 'copy/src'), env })
  expect(server.bundles.size).toBe(1)
  const entries = await onlyBundle(server)
  expect([...entries.keys()]).toEqual(['fnd.json', 'package.json', 'src/a.ts', 'src/b.ts'])
  for (const entry of entries.values()) {
    expect(entry).toMatchObject({ mode: 0o644, mtimeMs: 0 })
    expect(entry.text).not.toContain(tmpdir())
  }
})

describe('deploy --watch', () => {
  test('redeploys on save, including save by rename, and survives a broken source', async () => {
    const root = tree({
      'hello.ts': `import { word } from './lib/word.ts'\nexport default () => word\n`,
      'lib/word.ts': `export const word = 'one'\n`,
    })
    const args = ['deploy', '--no-check', '--watch', '--json', 'hello.ts']
    await using child = spawnCli(args, { server, cwd: root })
    const lines = lineReader(child.stdout)
    const errors = lineReader(child.stderr)
    expect(JSON.parse(await lines()).fn).toBe('hello')
    writeFileSync(join(root, 'lib/word.ts.tmp'), `export const word = 'two'\n`)
    renameSync(join(root, 'lib/word.ts.tmp'), join(root, 'lib/word.ts'))
    expect(JSON.parse(await lines()).fn).toBe('hello')
    expect(server.bundles.size).toBe(2)
    writeFileSync(join(root, 'lib/word.ts'), 'export const word =\n')
    expect(await errors()).toContain('word.ts:')
    writeFileSync(join(root, 'lib/word.ts'), `export const word = 'three'\n`)
    await lines()
    expect(server.bundles.size).toBe(3)
    child.kill()
    await child.exited
  })

  test('its own output, redirected to a file beside the source, is not a change', async () => {
    const root = tree({ 'a.ts': 'export default =\n', 'faults.log': '' })
    const script = 'exec "$0" "$@" 2>faults.log'
    const command = ['/bin/sh', '-c', script, cliBinary]
    const child = Bun.spawn([...command, 'deploy', '--no-check', '--watch', '--json', 'a.ts'], {
      cwd: root,
      env: bareEnv({ server }),
      stdout: 'pipe',
    })
    const errors = () => readFileSync(join(root, 'faults.log'), 'utf8').trim().split('\n')
    const lines = lineReader(child.stdout)
    await until(() => errors()[0] !== '')
    // Long enough to reveal a redeploy loop, which would repeat about every 100 ms.
    await Bun.sleep(1000)
    writeFileSync(join(root, 'a.ts'), 'export default () => 1\n')
    expect(JSON.parse(await lines()).fn).toBe('a')
    child.kill()
    await child.exited
    expect(errors().length).toBeLessThan(4)
    expect(JSON.parse(errors()[0] ?? '').error).toMatchObject({ reason: 'failed' })
  })

  test('can start with a broken source, and watches a whole directory', async () => {
    const root = tree({ 'a.ts': "import './lib/b.ts'\nexport default () => 1\n", 'lib/b.ts': '=' })
    await using child = spawnCli(['deploy', '--no-check', '--watch', '--json', 'a.ts'], {
      server,
      cwd: root,
    })
    expect(await lineReader(child.stderr)()).toContain('lib/b.ts:1:1')
    writeFileSync(join(root, 'lib/b.ts'), 'export {}\n')
    expect(JSON.parse(await lineReader(child.stdout)()).fn).toBe('a')
    child.kill()
    await child.exited

    const program = tree({ run: '#!/bin/sh\n', 'sub/x': '1', 'fnd-data/admin.token': 'x' })
    chmodSync(join(program, 'run'), 0o755)
    const args = ['deploy', '--no-check', '--watch', '--json', '--exec', '.', '--name', 'p']
    await using other = spawnCli(args, { server, cwd: program })
    const lines = lineReader(other.stdout)
    await lines()
    const before = server.requests.length
    writeFileSync(join(program, 'fnd-data/log'), 'what the server writes')
    writeFileSync(join(program, 'sub/x'), '2')
    await lines()
    expect(server.requests.length).toBeGreaterThan(before)
    expect(server.bundles.size).toBe(3)
    other.kill()
    await other.exited
  })
})
