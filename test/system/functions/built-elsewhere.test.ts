/** The server that a Mac builds, which has neither bytecode nor the C++ runtime. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buildFnd, thisMachine } from '../../../build.ts'
import { targetFor } from '../../../scripts/build/targets.ts'
import { installDebian } from '../service/debian.ts'
import { BareMachine } from './bare-machine.ts'

const dir = mkdtempSync(join(tmpdir(), 'fnd-built-elsewhere-'))
const outfile = join(dir, 'fnd')

beforeAll(
  () =>
    buildFnd({ outfile, target: targetFor(thisMachine()), host: { os: 'darwin', cpu: 'arm64' } }),
  600_000,
)
afterAll(() => rmSync(dir, { recursive: true }))

test('it runs a function on the smallest Debian, whose apt needs the C++ runtime too', async () => {
  using machine = new BareMachine(
    outfile,
    await installDebian({ name: 'bookworm', packages: 'apt' }),
  )
  const url = await machine.serve('--data', '/app/data')
  const token = readFileSync(join(machine.root, 'app/data/admin.token'), 'utf8')
  writeFileSync(join(machine.root, 'app/hello.ts'), 'export default () => "hello"')
  const { code, stderr } = await machine.run('deploy', 'hello.ts', '--url', url, '--token', token)
  expect(code, stderr).toBe(0)
  expect(await (await fetch(`${url}/t/default/hello`)).text()).toBe('hello')
}, 900_000)

test('it says what to install where there is only libc', async () => {
  using machine = new BareMachine(outfile)
  const { code, stderr } = await machine.run('serve', '--data', 'data', '--listen', '127.0.0.1:0')
  expect(stderr).toContain('install libstdc++6')
  expect(code).toBe(1)
})
