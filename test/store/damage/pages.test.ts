/** LMDB must never get a file on which it would crash: that would end this test's process. */
import { expect, test } from 'bun:test'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StartError } from '../../../src/base/errors.ts'
import { openEnvironment } from '../../../src/store/disk/lmdb-file.ts'
import { checkStructure } from '../../../src/store/disk/lmdb-structure.ts'
import { temporaryDir } from '../sample.ts'

const open = (path: string) => openEnvironment<string>(path, Infinity)

function randomOf(seed: number): (below: number) => number {
  return below => Bun.hash.xxHash32(String(seed++)) % below
}

test('files are valid after any writes and removals, and so are their copies', async () => {
  using dir = temporaryDir()
  const [path, random] = [join(dir.path, 'a.mdb'), randomOf(1)]
  const root = open(path)
  for (let round = 0; round < 40; round++) {
    root.transactionSync(() => {
      for (let count = random(1500); count > 0; count--) {
        const number = random(3000)
        const key = `${number}`.padEnd(number % 200, '.')
        if (random(40) < round) root.removeSync(key)
        else root.putSync(key, Buffer.alloc(random(random(10) === 0 ? 20_000 : 100)))
      }
    })
    expect(() => checkStructure(path)).not.toThrow()
  }
  await root.backup(`${path}.copy`, true)
  await root.close()
  expect(() => checkStructure(`${path}.copy`)).not.toThrow()
}, 60_000)

test('a flipped bit in the header of a page is refused or harmless', async () => {
  using dir = temporaryDir()
  const [path, random] = [join(dir.path, 'a.mdb'), randomOf(2)]
  const keys = Array.from({ length: 60 }, (_, at) => `key-${at}`)
  const write = (root: ReturnType<typeof open>) =>
    root.transactionSync(() => {
      for (const key of keys) root.putSync(key, Buffer.alloc(key === 'key-7' ? 5000 : 100))
    })
  const first = open(path)
  write(first)
  write(first)
  await first.close()
  const good = readFileSync(path)
  let refused = 0
  for (let round = 0; round < 600; round++) {
    const page = random(good.length / 4096)
    const at = page * 4096 + random(page < 2 ? 168 : 32)
    const bytes = Buffer.from(good)
    bytes.writeUInt8(good.readUInt8(at) ^ (1 << random(8)), at)
    rmSync(`${path}-lock`, { force: true })
    writeFileSync(path, bytes)
    let root: ReturnType<typeof open>
    try {
      root = open(path)
    } catch (error) {
      expect(error).toBeInstanceOf(StartError)
      expect((error as Error).message).toMatch(/a\.mdb is .*damaged.*backup/)
      refused += 1
      continue
    }
    expect([at, Array.from(root.getRange(), ({ key }) => key)]).toEqual([at, keys.toSorted()])
    write(root)
    await root.close()
  }
  expect(refused).toBeGreaterThan(100)
}, 60_000)
