/** New instances follow the host's /etc. fnd runs with a scratch directory mounted there. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import {
  cpSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { binary, descendants, Fnd } from '../../e2e/fnd.ts'
import { deployService } from '../../exec/service/setup.ts'
import { until } from '../../until.ts'

const fnd = new Fnd({ FND_SPARE_WORKERS: '1' })
const etc = join(fnd.dir, 'etc')

beforeAll(async () => {
  for (const name of ['passwd', 'group', 'hosts', 'nsswitch.conf', 'ld.so.cache']) {
    cpSync(join('/etc', name), join(etc, name), { dereference: true })
  }
  await fnd.start('unshare', ['-m', 'sh', '-c', `mount --bind ${etc} /etc && exec "$0"`, binary])
})
afterAll(() => fnd[Symbol.asyncDispose]())

function addLine(name: string, line: string): void {
  const path = join(etc, name)
  writeFileSync(`${path}.new`, `${readFileSync(path, 'utf8')}\n${line}\n`)
  renameSync(`${path}.new`, path)
}

const shell = (line: string) => `require('child_process').execSync('${line}').toString()`

test('a service sees replaced and new files, and its names resolve', async () => {
  const before = await deployService(fnd)
  expect(await before.run(shell('getent hosts $(uname -n)'))).toMatch(/^(?:::1|127\.)/)
  addLine('passwd', 'ann:x:4321:4321::/:/bin/sh')
  mkdirSync(join(etc, 'java-99-openjdk'))
  const { run } = await deployService(fnd)
  const line = 'id -un; id -gn; id -u ann; ls -d /etc/java*'
  expect(await run(shell(line))).toBe('app\napp\n4321\n/etc/java-99-openjdk\n')
  expect(await before.run(shell('id -un'))).toBe('app\n')
})

test.each([
  ['/usr/share/zoneinfo/Europe/Berlin', 'Europe/Berlin'],
  ['../usr/share/zoneinfo/Europe/Zurich', 'Europe/Zurich'],
])('with /etc/localtime linked to %s, the time zone is %s', async (target, zone) => {
  rmSync(join(etc, 'localtime'), { force: true })
  symlinkSync(target, join(etc, 'localtime'))
  const expression = 'Intl.DateTimeFormat().resolvedOptions().timeZone'
  const { run } = await deployService(fnd)
  expect(await run(expression)).toBe(zone)
  expect(await run(shell('date -d 2026-01-01 +%z'))).toBe('+0100\n')
  const source = `export default () => ${expression}`
  const { id } = await fnd.deploy(zone.slice('Europe/'.length).toLowerCase(), { source })
  expect(await (await fetch(`${fnd.url}/invoke/${id}`, { method: 'POST' })).text()).toBe(zone)
})

test('a function does not get a spare from before the change', async () => {
  const source = `export default () => require('fs').readFileSync('/etc/hosts', 'utf8')`
  const { id } = await fnd.deploy('hosts', { source })
  const commandOf = (pid: number) => readFileSync(`/proc/${pid}/cmdline`, 'utf8')
  await until(() => descendants(fnd.pid).some(pid => commandOf(pid).includes('worker.js')))
  addLine('hosts', '127.0.0.9 db.example')
  const response = await fetch(`${fnd.url}/invoke/${id}`, { method: 'POST' })
  expect(await response.text()).toContain('db.example')
})
