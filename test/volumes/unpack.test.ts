/** The batches in which a tar is checked and written. */
import { expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { entryOfBytes, packTar, type TarEntry } from '../../src/base/streams/tar.ts'
import { entriesOfPath, packEntries, packPath } from '../../src/volumes/copying/archive.ts'
import { unpackInto } from '../../src/volumes/copying/unpack.ts'
import { type Batch, writeBatch } from '../../src/volumes/copying/write-batch.ts'
import { temporaryDir } from '../store/sample.ts'

const mib = 2 ** 20

test.each([false, true])('files keep their bytes across batches (exact: %p)', async isExact => {
  using dir = temporaryDir()
  const [from, to] = [join(dir.path, 'from'), join(dir.path, 'to')]
  for (const path of [from, to]) mkdirSync(path)
  const sparse = Buffer.concat([Buffer.alloc(5000), randomBytes(mib), Buffer.alloc(4 * mib)])
  const sizes = [0, 1, 256 * 1024 - 1, 256 * 1024, mib, 2 * mib + 1, ...Array(300).fill(10)]
  const contents = [sparse, ...sizes.map(size => randomBytes(size))]
  for (const [at, content] of contents.entries()) writeFileSync(join(from, `${at}`), content)
  let admittedBytes = 0
  const admit = (bytes: number) => {
    admittedBytes += bytes
  }
  await unpackInto(packPath(from, 'top'), to, { admit, isExact })
  const differing = contents.filter((one, at) => !readFileSync(join(to, `top/${at}`)).equals(one))
  expect(differing).toHaveLength(0)
  expect(statSync(join(to, 'top/0')).blocks * 512 < 2 * mib).toBe(isExact)
  // Each of the 308 entries counts as at least one block, and holes count as nothing.
  expect(Math.round(admittedBytes / mib)).toBe(isExact ? 6 : 10)
})

test('a large file is refused by its size, before it is read or written', async () => {
  using dir = temporaryDir()
  let sentBytes = 0
  function* content() {
    for (; ; sentBytes += mib) yield Buffer.alloc(mib)
  }
  const tar = packTar([{ header: { name: 'large', size: 1000 * mib }, content }])
  const admit = (bytes: number) => {
    if (bytes > 100 * mib) throw new Error('too large')
  }
  await expect(unpackInto(tar, dir.path, { admit })).rejects.toThrow('too large')
  expect(readdirSync(dir.path)).toEqual([])
  expect(sentBytes).toBeLessThan(10 * mib)
})

test('a failure is reported only when the batch under way has been written', async () => {
  using dir = temporaryDir()
  const began = Promise.withResolvers<void>()
  async function* entries(): AsyncGenerator<TarEntry> {
    for (const name of ['first', 'second']) yield entryOfBytes({ name }, Buffer.alloc(mib))
    await began.promise
    throw new Error('connection lost')
  }
  let writing = 0
  const write = async (batch: Batch) => {
    writing += 1
    began.resolve()
    await Bun.sleep(20)
    writeBatch(batch)
    writing -= 1
  }
  await expect(unpackInto(packTar(entries()), dir.path, { write })).rejects.toThrow('lost')
  expect(writing).toBe(0)
})

test('a name that comes twice is refused, although its batch is written later', async () => {
  using dir = temporaryDir()
  const tar = packTar(['same', 'same'].map(name => entryOfBytes({ name }, 'text')))
  const write = async (batch: Batch) => writeBatch(batch)
  await expect(unpackInto(tar, dir.path, { write })).rejects.toMatchObject({
    code: 'volume-refused',
  })
})

test.each(['', 'longer'])('a file that becomes %p after its listing fails the tar', async text => {
  using dir = temporaryDir()
  const path = join(dir.path, 'file')
  writeFileSync(path, 'text')
  async function* entries(): AsyncGenerator<TarEntry> {
    for await (const entry of entriesOfPath(Buffer.from(path), 'file')) {
      writeFileSync(path, text)
      yield entry
    }
  }
  await expect(Array.fromAsync(packEntries(entries()))).rejects.toThrow('Size mismatch')
})
