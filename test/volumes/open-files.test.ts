/** A file that is open for writing is read again only if it may have changed. */
import { afterEach, beforeEach, expect, setSystemTime, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeTree } from '../../src/exec/files/remove-tree.ts'
import { TMPFS_MAGIC } from '../../src/linux/constants.ts'
import { Capture, type Captured } from '../../src/volumes/disk/capture.ts'
import { checkOut } from '../../src/volumes/disk/checkout.ts'
import { cachedBytesOf, dropFromCache } from '../../src/volumes/disk/system.ts'

const fileBytes = 4 * 2 ** 20
let base = ''
let fd = -1
const at = (name: string, dir = 'home') => join(base, dir, 'files/data', name)
const letTimesAge = () => Bun.sleep(150)

beforeEach(async () => {
  base = fs.mkdtempSync(join(tmpdir(), 'fnd-open-'))
  for (const dir of [at(''), join(base, 'packs')]) fs.mkdirSync(dir, { recursive: true })
  fs.writeFileSync(at('db'), randomBytes(fileBytes))
  fd = fs.openSync(at('db'), 'r+')
  await letTimesAge()
})
afterEach(() => {
  setSystemTime()
  fs.closeSync(fd)
  removeTree(base)
})

const hasExactTimes = () => fs.statfsSync(base).type !== TMPFS_MAGIC
const knowsRecentFiles = () => hasExactTimes() && cachedBytesOf(fd) !== undefined

function readBytes(): number {
  return Number(/rchar: (\d+)/.exec(fs.readFileSync('/proc/thread-self/io', 'utf8'))?.[1])
}

/** Takes a snapshot, compares it with the file, and tells whether the file was read. */
function snapshot(): Captured & { hasRead: boolean } {
  const dirs = { dir: join(base, 'home'), packsDir: join(base, 'packs') }
  const options = { damaged: [], limitBytes: 0, compacts: false, isFrequent: true }
  using capture = new Capture({ ...dirs, ...options })
  const before = readBytes()
  capture.copyAhead()
  capture.copyRest()
  const hasRead = readBytes() - before >= fileBytes
  const captured = capture.finish()
  checkOut({ ...dirs, dir: join(base, 'copy'), root: captured.root, isDurable: false })
  expect(fs.readFileSync(at('db', 'copy')).equals(fs.readFileSync(at('db')))).toBe(true)
  return { ...captured, hasRead }
}

test('an open file is read again only after a write', async () => {
  expect(snapshot()).toMatchObject({ hasRead: true, openFiles: ['/data/db'] })
  expect(snapshot().hasRead).toBe(!knowsRecentFiles())
  fs.writeSync(fd, 'new', 100)
  expect(snapshot().hasRead).toBe(true)
  // This write may have the same time as the one before.
  fs.writeSync(fd, 'newer', 100)
  await letTimesAge()
  expect(snapshot().hasRead).toBe(true)
  expect(snapshot().hasRead).toBe(!knowsRecentFiles())
})

test('each store through a map is found, whether its page was dirty or not', async () => {
  snapshot()
  const map = Bun.mmap(at('db'))
  for (const waits of [false, false, true, false, true, true]) {
    map.set(randomBytes(8), 5000)
    if (waits) await letTimesAge()
    snapshot()
  }
})

test('a recent file is read again if it leaves the page cache, as after a direct write', () => {
  snapshot()
  dropFromCache(fd, fileBytes)
  expect(snapshot().hasRead).toBe(true)
})

test('a file that has rested for a minute needs no page cache', () => {
  setSystemTime(Date.now() + 61_000)
  snapshot()
  dropFromCache(fd, fileBytes)
  expect(snapshot().hasRead).toBe(!hasExactTimes())
})

test('an unchanged open file is read again if its pack is lost', () => {
  for (const hash of Object.keys(snapshot().packs)) fs.rmSync(join(base, 'packs', hash))
  removeTree(join(base, 'copy'))
  expect(snapshot().hasRead).toBe(true)
})

test('small packs are merged without reading the file, unless they are damaged', () => {
  const takeMany = () =>
    Array.from({ length: 70 }, () => {
      fs.writeFileSync(at(crypto.randomUUID()), 'an upload')
      return snapshot()
    })
  const first = takeMany()
  expect(Object.keys(first.at(-1)?.packs ?? {}).length).toBeLessThan(50)
  expect(first.slice(1).some(one => one.hasRead)).toBe(!knowsRecentFiles())
  const packs = Object.entries(first.at(-1)?.packs ?? {}).filter(([, bytes]) => bytes < 2000)
  const [hash = ''] = packs.sort((a, b) => a[1] - b[1])[0] ?? []
  fs.writeFileSync(join(base, 'packs', hash), 'damaged', { flag: 'r+' })
  expect(takeMany().at(-1)?.packs).not.toHaveProperty(hash)
  removeTree(join(base, 'copy'))
  snapshot()
  const names = fs.readdirSync(at('', 'copy')).filter(name => name !== 'db')
  const texts = names.map(name => fs.readFileSync(at(name, 'copy'), 'utf8'))
  expect(texts).toEqual(Array(140).fill('an upload'))
})
