/** fnd stays out of the cgroup of a systemd unit that does not delegate it. */
import { expect, test } from 'bun:test'
import { chownSync, mkdirSync, mkdtempSync, readdirSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { openV2 } from '../../../src/exec/process/cgroups/v2.ts'
import { dirs } from '../../exec/process/process-life-setup.ts'

/** A directory with the files of a cgroup of version 2 that holds only this process. */
function groupNamed(name: string) {
  const top = mkdtempSync(join(tmpdir(), 'fnd-unit-'))
  dirs.push(top)
  const dir = join(top, name)
  mkdirSync(dir)
  const files = { type: 'domain', controllers: 'cpu memory pids', procs: `${process.pid}\n` }
  for (const [file, text] of Object.entries(files)) writeFileSync(`${dir}/cgroup.${file}`, text)
  return { version: 2, dir, top } as const
}

const mark = (name: string) => (dir: string) => {
  const script = 'import os, sys; os.setxattr(sys.argv[1], sys.argv[2], b"1")'
  expect(Bun.spawnSync(['python3', '-c', script, dir, name]).exitCode).toBe(0)
}

test('a unit without Delegate=yes is left as it is', () => {
  const group = groupNamed('fnd-test.service')
  expect(() => openV2(group, 'fnd-a')).toThrow('unit fnd-test.service lacks Delegate=yes')
  expect(readdirSync(group.dir)).toHaveLength(3)
})

test.each<[string, string, (dir: string) => void]>([
  ['a unit that is marked for root', 'fnd-test.service', mark('trusted.delegate')],
  ['a scope that is marked for any user', 'fnd-test.scope', mark('user.delegate')],
  ['a unit that was given to its user', 'fnd-test.service', dir => chownSync(dir, 1000, 1000)],
  ['a group that is no unit', 'functions', () => {}],
])('%s is used, and fnd comes first in it', async (_, name, prepare) => {
  const group = groupNamed(name)
  prepare(group.dir)
  expect(openV2(group, 'fnd-a').hasMemory).toBe(true)
  expect(await Bun.file(join(group.dir, 'main/cpu.weight')).text()).toBe('400')
})

test("a spare's limit on processes and its refused forks follow it to its app", async () => {
  const cgroups = openV2(groupNamed('functions'), 'fnd-a')
  const group = await cgroups.create('i1', 1024, undefined)
  const fileOf = (name: string) => join(dirname(group.pidsEventsPath ?? ''), name)
  const files = { 'memory.stat': '', 'cgroup.procs': '', 'pids.events': 'max 2\n' }
  for (const [name, text] of Object.entries(files)) writeFileSync(fileOf(name), text)
  group.limitPids(40)
  await group.moveToApp('shop')
  expect(group.pidsEventsPath).toContain('shop')
  expect(await Bun.file(fileOf('pids.max')).text()).toBe('40')
  writeFileSync(fileOf('pids.events'), 'max 3\n')
  expect(group.refusedForks()).toBe(5)
})
