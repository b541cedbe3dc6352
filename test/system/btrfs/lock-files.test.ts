/** A write through a memory map ends the process if it needs a new block on a full disk. */
import { expect, test } from 'bun:test'
import { copyFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { openStore } from '../../../src/store/replica.ts'
import { LoopDisk } from './loop-disk.ts'

const names = ['log.mdb-lock', 'queue.mdb-lock', 'redis.mdb-lock']

test('a start turns off copy-on-write for the lock files of an earlier release', async () => {
  using disk = new LoopDisk('btrfs', 1024)
  const dataDir = join(disk.dir, 'data')
  const paths = names.map(name => join(dataDir, 'store', name))
  const open = () => openStore({ dataDir, onFatal: () => expect.unreachable() })
  const countWithoutCopy = async () =>
    (await $`lsattr -l ${paths}`.text()).split('\n').filter(line => /No_COW/.test(line)).length
  await (await open())[Symbol.asyncDispose]()
  expect(await countWithoutCopy()).toBe(names.length)

  for (const path of paths) {
    copyFileSync(path, `${path}.new`)
    renameSync(`${path}.new`, path)
  }
  expect(await countWithoutCopy()).toBe(0)
  await using _store = await open()
  expect(await countWithoutCopy()).toBe(names.length)
})
