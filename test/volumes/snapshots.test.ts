import { afterEach, beforeEach, expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import {
  chmodSync,
  closeSync,
  constants,
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import tar from 'tar-stream'
import { removeTree } from '../../src/exec/files/remove-tree.ts'
import type { StoredSnapshot } from '../../src/model/volumes/volume.ts'
import { unpackInto } from '../../src/volumes/copying/unpack.ts'
import { isIdle } from '../../src/volumes/decide.ts'
import { Capture, type Captured } from '../../src/volumes/disk/capture.ts'
import { checkOut, sealCheckout } from '../../src/volumes/disk/checkout.ts'
import { findLargest, removeMatches } from '../../src/volumes/disk/cleanup.ts'
import { chunkBytes, partBytes } from '../../src/volumes/disk/format.ts'
import { totalBytes } from '../../src/volumes/messages/texts.ts'
import { snapshotsToDrop } from '../../src/volumes/snapshots/retention.ts'
import { randomFrom } from '../random.ts'

const frequent = { isFrequent: true }
let base = ''
const at = (name: string, dir = 'home') => join(base, dir, 'files/data', name)
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'fnd-volume-'))
  for (const dir of [at(''), join(base, 'packs')]) mkdirSync(dir, { recursive: true })
})
afterEach(() => removeTree(base))

function snapshot(meanwhile?: () => void, dir = 'home', options = {}): Captured {
  using capture = new Capture({
    dir: join(base, dir),
    packsDir: join(base, 'packs'),
    damaged: [],
    limitBytes: 0,
    compacts: true,
    ...options,
  })
  capture.copyAhead()
  meanwhile?.()
  capture.copyRest()
  return capture.finish()
}

function copy({ root }: Captured, dir = 'copy'): void {
  checkOut({ dir: join(base, dir), packsDir: join(base, 'packs'), root, isDurable: false })
}

function contentOf(path: string): unknown {
  const bytes = Buffer.from(path, 'latin1')
  const stats = lstatSync(bytes)
  if (stats.isSymbolicLink()) return readlinkSync(bytes)
  if (stats.isFile()) return [stats.mode, Math.floor(stats.mtimeMs), Bun.hash(readFileSync(bytes))]
  return readdirSync(bytes, 'latin1')
    .sort()
    .map(name => [name, contentOf(`${path}/${name}`)])
}

function writeAt(path: string, offset: number, data: Uint8Array): void {
  const fd = openSync(path, constants.O_WRONLY | constants.O_CREAT)
  writeSync(fd, data, 0, data.length, offset)
  closeSync(fd)
}

/** A file that has just changed is read again in any case. */
const letTimesAge = () => Bun.sleep(150)

test('a snapshot for a backup merges the tiny packs, once', () => {
  for (let count = 0; count < 20; count++) {
    writeFileSync(at(`upload${count}`), randomBytes(1000))
    snapshot()
  }
  const merged = snapshot(undefined, 'home', { mergesTiny: true })
  expect(Object.keys(merged.packs)).toHaveLength(2)
  expect(snapshot(undefined, 'home', { mergesTiny: true }).root).toBe(merged.root)
  copy(merged)
  expect(contentOf(at('', 'copy'))).toEqual(contentOf(at('')))
})

test('a copy follows random changes, also those made during a snapshot', () => {
  const random = randomFrom(1)
  const below = (count: number) => Math.floor(random() * count)
  const path = () => at(Array.from({ length: 1 + below(2) }, () => 'abc'[below(3)]).join('/'))
  const offset = () => below(40_000) + (below(6) === 0 ? partBytes - 20_000 : 0)
  const changes = [
    () => writeAt(path(), offset(), randomBytes(below(30_000))),
    () => writeAt(path(), offset(), Buffer.alloc(below(30_000))),
    () => truncateSync(path(), offset()),
    () => mkdirSync(path()),
    () => renameSync(path(), path()),
    () => linkSync(path(), path()),
    () => symlinkSync('a', path()),
    () => rmSync(path(), { recursive: true }),
  ]
  const change = () => {
    for (let count = 0; count < 10; count++) {
      try {
        changes[below(changes.length)]?.()
      } catch {
        // Many of them do not fit what is at their path.
      }
    }
  }
  for (let round = 0; round < 40; round++) {
    change()
    copy(snapshot(change))
    expect(contentOf(at('', 'copy')), `round ${round}`).toEqual(contentOf(at('')))
  }
}, 120_000)

test('only changed chunks are copied, also after a rename and on the next home', async () => {
  mkdirSync(at('old'))
  writeFileSync(at('old/db'), randomBytes(2 ** 21))
  await letTimesAge()
  const { root } = snapshot()
  expect(snapshot()).toMatchObject({ root, copiedBytes: 0 })
  const renamed = snapshot(() => renameSync(at('old'), at('new')))
  expect(renamed.copiedBytes).toBeLessThan(chunkBytes)
  copy(renamed)
  sealCheckout(join(base, 'copy'))
  writeAt(at('new/db', 'copy'), 100_000, randomBytes(10))
  const next = snapshot(undefined, 'copy')
  expect(next.copiedBytes).toBeWithin(chunkBytes, 2 * chunkBytes)
  copy(next, 'third')
  expect(contentOf(at('', 'third'))).toEqual(contentOf(at('', 'copy')))
})

test('a write through a mapping is found, although it changes no time', async () => {
  writeFileSync(at('mapped'), 'aaaa')
  const mapped = Bun.mmap(at('mapped'))
  mapped.fill(0x62)
  await letTimesAge()
  copy(snapshot(() => mapped.fill(0x63)))
  expect(readFileSync(at('mapped', 'copy'), 'utf8')).toBe('cccc')
})

test('packs that are lost or mostly unused are replaced', async () => {
  writeFileSync(at('kept'), 'kept')
  writeFileSync(at('large'), randomBytes(2 ** 21))
  await letTimesAge()
  snapshot()
  rmSync(at('large'))
  snapshot()
  const { packs } = snapshot()
  expect(totalBytes(packs)).toBeLessThan(chunkBytes)
  for (const hash of Object.keys(packs)) rmSync(join(base, 'packs', hash))
  copy(snapshot())
  expect(contentOf(at('', 'copy'))).toEqual(contentOf(at('')))
})

test('frequent snapshots of scattered writes copy little else, and keep few packs', () => {
  const [random, chunks] = [randomFrom(1), 4096]
  writeFileSync(at('db'), randomBytes(chunks * chunkBytes))
  const rounds = Array.from({ length: 12 }, () => {
    const changed = Array.from({ length: chunks }, (_, index) => index).filter(() => random() < 0.4)
    for (const index of changed) writeAt(at('db'), index * chunkBytes, randomBytes(8))
    return { changedBytes: changed.length * chunkBytes, ...snapshot(undefined, 'home', frequent) }
  })
  for (const { changedBytes, copiedBytes, packs } of rounds.slice(6)) {
    expect(copiedBytes).toBeLessThan(1.2 * changedBytes)
    expect(totalBytes(packs)).toBeLessThan(2.5 * chunks * chunkBytes)
  }
  copy(rounds[11] as Captured)
  expect(contentOf(at('', 'copy'))).toEqual(contentOf(at('')))
})

test.each([3, 33])('%d MiB that change again during a snapshot are stored once', mib => {
  const bytes = 36 * 2 ** 20 + 5
  writeFileSync(at('db'), randomBytes(bytes))
  const taken = snapshot(() => writeAt(at('db'), 0, randomBytes(mib * 2 ** 20)))
  const stored = readdirSync(join(base, 'packs')).map(hash => statSync(join(base, 'packs', hash)))
  expect(stored.reduce((sum, { size }) => sum + size, 0)).toBe(taken.copiedBytes)
  expect(taken.copiedBytes).toBeWithin(bytes, bytes + 2 ** 21)
  copy(taken)
  expect(contentOf(at('', 'copy'))).toEqual(contentOf(at('')))
  expect(snapshot().root).toBe(taken.root)
})

test('links, pipes, holes, odd names and odd modes do no harm', () => {
  const outside = join(base, 'outside')
  mkdirSync(outside)
  writeFileSync(join(outside, 'secret'), randomBytes(2 ** 20))
  mkdirSync(at('names/swapped'), { recursive: true })
  for (const name of ['\xff\n"', '__proto__', 'swapped/secret'])
    writeFileSync(Buffer.from(at(`names/${name}`), 'latin1'), name)
  execFileSync('mkfifo', [at('pipe')])
  writeAt(at('sparse'), 2 ** 40, Buffer.from('end'))
  writeFileSync(at('closed'), 'closed')
  chmodSync(at('closed'), 0o4000)
  copy(snapshot())
  const taken = snapshot(() => {
    rmSync(at('names/swapped'), { recursive: true })
    symlinkSync(outside, at('names/swapped'))
  })
  copy(taken)
  expect(totalBytes(taken.packs)).toBeLessThan(2 ** 16)
  expect(readdirSync(outside)).toEqual(['secret'])
  expect(contentOf(at('names', 'copy'))).toEqual(contentOf(at('names')))
  expect(readdirSync(at('', 'copy')).sort()).toEqual(['closed', 'names', 'sparse'])
  expect(statSync(at('sparse', 'copy')).size).toBe(2 ** 40 + 3)
  expect(statSync(at('closed', 'copy'))).toMatchObject({ mode: 0o100000, size: 6 })
  mkdirSync(at('d/'.repeat(210)), { recursive: true })
  expect(snapshot).toThrow('200 levels')
})

test.each(['../escaped', 'link/escaped'])('an upload cannot write to %s', async name => {
  const pack = tar.pack()
  pack.entry({ name: 'link', type: 'symlink', linkname: '..' })
  pack.entry({ name }, 'text')
  pack.finalize()
  await expect(unpackInto(pack.pipe(new PassThrough()), at(''))).rejects.toThrow(/leads out|EEXIST/)
  expect(existsSync(at('../escaped'))).toBe(false)
})

test('old snapshots are thinned out by age and by size', () => {
  const everyTenMinutes = Array.from(
    { length: 1440 },
    (_, index): StoredSnapshot => ({
      number: index + 1,
      atMs: index * 600_000,
      reason: index === 0 ? 'manual' : 'periodic',
      root: '',
      sizes: {},
      copiedBytes: 0,
      pauseMs: 0,
      packs: { shared: 10, [index]: 10 },
    }),
  )
  const kept = (limitBytes: number) => {
    const dropped = new Set(snapshotsToDrop(everyTenMinutes, limitBytes))
    return everyTenMinutes.map(({ number }) => number).filter(number => !dropped.has(number))
  }
  const hourly = Array.from({ length: 23 }, (_, hour) => 1302 + 6 * hour)
  const daily = [576, 720, 864, 1008, 1152, 1296]
  expect(kept(Infinity)).toEqual([1, ...daily, ...hourly, 1436, 1437, 1438, 1439, 1440])
  expect(kept(10)).toEqual([1439, 1440])
  expect(kept(1)).toEqual([1440])
  const inDeploy = everyTenMinutes
    .slice(1, 11)
    .map((one, index) => ({ ...one, atMs: Math.min(index, 4) * 60_000 }))
  expect(snapshotsToDrop(inDeploy, Infinity)).toEqual([6])
  const overLimit = everyTenMinutes.slice(-3).map(one => ({ ...one, sizes: { data: 20 } }))
  expect(snapshotsToDrop(overLimit, 1)).toEqual([])
})

test('open files are read until their pages are clean, and then rarely', () => {
  expect(isIdle(180_000, 60_000)).toBe(true)
  expect(isIdle(30_000, 60_000)).toBe(false)
  expect(isIdle(90_000, 60_000)).toBe(false)
  expect(isIdle(3_600_000, 600_000)).toBe(false)
})

test('a cleanup follows no link, and only * is a wildcard', () => {
  const files = join(base, 'home/files')
  const remove = (...names: string[]) => removeMatches(files, ['data', ...names])
  for (const name of ['[a].csv', 'a.csv', '.b.csv']) writeFileSync(at(name), '')
  writeFileSync(at('café'), randomBytes(65_536))
  symlinkSync(base, at('out'))
  expect(findLargest(files, 1)).toMatchObject([{ path: 'data/café' }])
  remove('out', 'packs')
  for (const name of ['?.csv', '!a', 'out', '[a].csv']) remove(name)
  expect(existsSync(at('[a].csv'))).toBe(false)
  expect([at('a.csv'), join(base, 'packs')].every(existsSync)).toBe(true)
  remove('*.csv')
  expect(readdirSync(at(''))).toEqual(['café'])
})
