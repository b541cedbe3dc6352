import { expect, test } from 'bun:test'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { CgroupFreezer } from '../../../../src/exec/docker/container/cgroup-freezer.ts'
import { scratchDir } from '../../../files.ts'

const dir = scratchDir()

test('on cgroup v2, a container is frozen and thawed through cgroup.freeze', async () => {
  const id = 'c'.repeat(64)
  const cgroup = join(dir, `docker-${id}.scope`)
  const control = join(cgroup, 'cgroup.freeze')
  mkdirSync(cgroup)
  writeFileSync(control, '0\n')
  // Relative paths in place of the pid and the cgroup's name lead to the files of this test.
  const pid = relative('/proc', dir) as never
  writeFileSync(join(dir, 'cgroup'), `0::/${relative('/sys/fs/cgroup', cgroup)}\n`)
  const freezer = new CgroupFreezer({ id, pid } as never)
  const stateNow = () => [readFileSync(control, 'utf8').trim(), freezer.isThawed]

  expect(stateNow()).toEqual(['0', true])
  expect([freezer.set('frozen'), ...stateNow()]).toEqual([true, '1', false])
  expect([freezer.set('thawed'), ...stateNow()]).toEqual([true, '0', true])
  writeFileSync(join(cgroup, 'cgroup.events'), 'populated 1\nfrozen 0\n')
  const freezing = freezer.freeze()
  expect([Bun.peek.status(freezing), ...stateNow()]).toEqual(['pending', '1', false])
  writeFileSync(join(cgroup, 'cgroup.events'), 'populated 1\nfrozen 1\n')
  expect(await freezing).toBe(true)
  freezer.set('thawed')
  // After the container's exit, its pid may belong to a process of another container.
  const former = new CgroupFreezer({ id: 'd'.repeat(64), pid } as never)
  expect([former.set('frozen'), ...stateNow()]).toEqual([false, '0', true])
})
