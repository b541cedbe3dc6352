/** A write through a memory map ends the process if it needs a new block on a full disk. */
import { expect, test } from 'bun:test'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { openStore, type Store } from '../../../src/store/replica.ts'
import { swapIn } from '../../../src/store/snapshot/file.ts'
import { LoopDisk } from './loop-disk.ts'

const names = ['state.db-shm', 'log.mdb-lock', 'queue.mdb-lock', 'redis.mdb-lock']

function open(dataDir: string): Promise<Store> {
  return openStore({ dataDir, onFatal: () => expect.unreachable() })
}

async function namesWithCopyOnWrite(dataDir: string): Promise<string[]> {
  const lines = await $`lsattr -l ${names}`.cwd(join(dataDir, 'store')).text()
  return lines.match(/^\S+(?!.*No_COW)(?= )/gm) ?? []
}

/** Returns a data directory whose lock files have the attributes of their directory. */
async function makeEarlierData({ dir }: LoopDisk): Promise<string> {
  const dataDir = join(dir, 'data')
  {
    await using _store = await open(dataDir)
    expect(await namesWithCopyOnWrite(dataDir)).toEqual([])
  }
  for (const path of names.map(name => join(dataDir, 'store', name))) {
    rmSync(path, { force: true })
    writeFileSync(path, Buffer.alloc(8192))
  }
  expect(await namesWithCopyOnWrite(dataDir)).toEqual(names)
  return dataDir
}

test.each(['-c', '+c', '+m'])(
  'under chattr %s, a start turns off copy-on-write for the lock files of an earlier release',
  async attribute => {
    using disk = new LoopDisk('btrfs', 1024)
    await $`chattr ${attribute} ${disk.dir}`
    const dataDir = await makeEarlierData(disk)
    await using _store = await open(dataDir)
    expect(await namesWithCopyOnWrite(dataDir)).toEqual([])
  },
)

test('a file that another program has mapped is left for the next start', async () => {
  using disk = new LoopDisk('btrfs', 1024)
  const dataDir = await makeEarlierData(disk)
  const script = `const db = new (require('bun:sqlite').Database)('${dataDir}/store/state.db')
    const read = () => db.query('SELECT * FROM sqlite_schema').all()
    read()
    console.log('open')
    await Bun.stdin.text()
    read()`
  await using reader = Bun.spawn([process.execPath, '-e', script], { stdin: 'pipe' })
  await reader.stdout.getReader().read()
  {
    await using _store = await open(dataDir)
    expect(await namesWithCopyOnWrite(dataDir)).toEqual(['state.db-shm'])
    await reader.stdin.end()
    expect(await reader.exited).toBe(0)
  }
  await using _store = await open(dataDir)
  expect(await namesWithCopyOnWrite(dataDir)).toEqual([])
})

test('the installation of a snapshot leaves no mapped file with copy-on-write', async () => {
  using disk = new LoopDisk('btrfs', 1024)
  const [staged, path] = [join(disk.dir, 'staged'), join(disk.dir, 'state.db')]
  writeFileSync(staged, '')
  swapIn(staged, path)
  expect(await $`lsattr -l ${path}-shm`.text()).toContain('No_COW')
})
