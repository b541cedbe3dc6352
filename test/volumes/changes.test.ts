/**
 * A snapshot that visits only the watched changes must equal the files. Where they cannot be
 * watched, these tests cover the fallback. test/system/linux/volume-changes.test.ts runs them on
 * several file systems, with and without privileges, and requires the watch to work.
 */
import { afterEach, beforeEach, expect, test } from 'bun:test'
import {
  closeSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeTree } from '../../src/exec/files/remove-tree.ts'
import { Capture, type KeptWatch } from '../../src/volumes/disk/capture.ts'
import { ChangeWatch } from '../../src/volumes/disk/change-watch.ts'
import { checkOut, sealCheckout } from '../../src/volumes/disk/checkout.ts'
import { rounds, seed } from '../seed.ts'

let base = ''
let writer: Bun.Subprocess<'pipe', 'pipe', 'inherit'>
let output: AsyncIterator<Uint8Array>
/** Undefined if files can be watched here. */
let whyUnwatched: string | undefined
let kept: KeptWatch | undefined
const dataOf = (dir: string) => join(base, dir, 'files/data')

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'fnd-changes-'))
  for (const dir of [dataOf('home'), join(base, 'packs')]) mkdirSync(dir, { recursive: true })
  using watch = new ChangeWatch(dataOf('home'))
  whyUnwatched = watch.failure
  const command = [process.execPath, Bun.fileURLToPath(new URL('./writer.ts', import.meta.url))]
  writer = Bun.spawn(command, { cwd: dataOf('home'), stdin: 'pipe', stderr: 'inherit' })
  output = writer.stdout[Symbol.asyncIterator]()
})
afterEach(async () => {
  writer.kill('SIGKILL')
  await writer.exited
  if (kept !== undefined) closeSync(kept.fd)
  kept = undefined
  removeTree(base)
})

/** Has the writer take steps, which are separated by commas. */
async function run(steps: string): Promise<void> {
  for (const step of steps.split(', ').filter(Boolean)) {
    await writer.stdin.write(`${step}\n`)
    await writer.stdin.flush()
    if ((await output.next()).done) throw new Error(`the step failed: ${step}`)
  }
}

function contentOf(path: string): unknown {
  const stats = lstatSync(path)
  const common = [stats.mode, Math.floor(stats.mtimeMs)]
  if (stats.isSymbolicLink()) return [...common, readlinkSync(path)]
  if (stats.isFile()) return [...common, Bun.hash(readFileSync(path))]
  const names = readdirSync(path).sort()
  return [...common, Object.fromEntries(names.map(name => [name, contentOf(join(path, name))]))]
}

function beginCapture(isFrequent = false): Capture {
  const dirs = { dir: join(base, 'home'), packsDir: join(base, 'packs') }
  const options = { damaged: [], limitBytes: 0, compacts: true, watchedFilesMin: 1 }
  const capture = new Capture({ ...dirs, ...options, isFrequent })
  if (kept !== undefined) capture.resume(kept)
  kept = undefined
  capture.copyAhead()
  return capture
}

function expectExact(capture: Capture, message?: string): void {
  const { root } = capture.finish()
  kept = capture.keepWatch()
  const dir = join(base, 'copy')
  checkOut({ dir, packsDir: join(base, 'packs'), root, isDurable: false })
  sealCheckout(dir)
  expect(contentOf(dataOf('copy')), message).toEqual(contentOf(dataOf('home')))
  removeTree(dir)
}

/** Saves some files, and lets their times age, so that no scan reads them without a cause. */
async function prepare(before = ''): Promise<void> {
  await run('mkdir d, mkdir d/e, mkdir other, put d/e/old, put other/old, symlink d/link')
  await run(before)
  await Bun.sleep(150)
}

async function saveOnce(isFrequent = false): Promise<void> {
  using capture = beginCapture(isFrequent)
  capture.copyRest()
  expectExact(capture)
}

/** The steps before the first snapshot, before the second, and before each scan of its changes. */
type Steps = readonly [first: string, second: string, ...during: string[]]

const cases: Readonly<Record<string, Steps>> = {
  'a write': ['', '', 'patch d/e/old'],
  'a truncation without a descriptor': ['', '', 'truncate d/e/old'],
  'modes and times': ['', '', 'chmod d/e/old, chmod other, touch d/link, touch d/e'],
  'a new name and a removed one': ['', '', 'put d/new, remove other/old'],
  'a write through another link': ['link d/e/old other/same', '', 'patch other/same'],
  'a link that comes and goes': ['', '', 'link d/e/old same, patch same, remove same'],
  'a link in a directory that comes and goes': [
    '',
    '',
    'mkdir new, link d/e/old new/same, patch new/same, remove new',
  ],
  'a link outside the volume': [
    '',
    '',
    'link d/e/old ../../out, patch ../../out, remove ../../out',
  ],
  'a descriptor of a removed name': ['', 'link d/e/old same, open 1 same, remove same', 'write 1'],
  'a file that replaces another': ['', '', 'put new, rename new d/e/old'],
  'a renamed directory': ['', '', 'rename d moved', 'patch moved/e/old'],
  'a directory that is away for a while': [
    '',
    '',
    'rename d ../../out, patch ../../out/e/old',
    'rename ../../out d',
  ],
  'a directory that changes while it is away': [
    '',
    '',
    'rename d ../../out, put ../../out/e/new, rename ../../out d',
  ],
  'exchanged directories': ['', '', 'exchange d/e other'],
  'a directory that is made again': ['', '', 'remove d/e, mkdir d/e, put d/e/new'],
  'a write in a new directory': ['', '', 'mkdir new, mkdir new/a, put new/a/b', 'patch new/a/b'],
  'a mapping that was idle before the scan': ['', 'open 1 d/e/old, map 1', 'store 1'],
  'a mapping that stays idle for one more scan': ['', 'open 1 d/e/old, map 1', '', 'store 1'],
  'a mapping whose page is dirty': ['open 1 d/e/old, map 1, store 1', '', 'store 1'],
  'a mapping that ends': ['open 1 d/e/old, map 1, store 1', '', 'store 1, unmap 1'],
  'a mapping that comes and goes': ['', '', 'open 1 d/e/old, map 1, store 1, unmap 1'],
  'a new mapping that is used later': ['', '', 'open 1 d/e/old, map 1', '', 'store 1'],
  'a file that gets its name late': ['', 'openUnnamed 1', 'name 1 d/new, map 1', 'store 1'],
  'a hole and an allocation': ['', 'open 1 d/e/old, open 2 other/old', 'punch 1, allocate 2'],
  'an asynchronous write': ['', 'open 1 d/e/old', 'submit 1'],
}

test.each(Object.entries(cases))('a snapshot has %s', async (_, [first, second, ...during]) => {
  await prepare(first)
  await saveOnce()
  await run(second)
  using capture = beginCapture()
  for (const steps of during) {
    await run(steps)
    expect(capture.copyRest()).toBe(whyUnwatched)
  }
  expectExact(capture)
})

test('frequent snapshots have each of these changes, made between two of them', async () => {
  for (const [name, [first, ...later]] of Object.entries(cases)) {
    await run('reset')
    await prepare(first)
    for (const steps of ['', ...later]) {
      await run(steps)
      using capture = beginCapture(true)
      expect(capture.copyRest()).toBe(whyUnwatched)
      expectExact(capture, name)
    }
  }
})

test('a watch that has overflowed between two snapshots is replaced', async () => {
  await prepare()
  await saveOnce(true)
  await run(`${whyUnwatched ? '' : 'flood other, '}patch d/e/old`)
  using capture = beginCapture(true)
  expect(capture.copyRest()).toBe(whyUnwatched)
  expectExact(capture)
})

test('a kept watch is not used after the loss of the catalog', async () => {
  await prepare()
  await saveOnce(true)
  rmSync(join(base, 'home/catalog.db'))
  await saveOnce(true)
})

test('after an overflow of the queue, all files are checked', async () => {
  await prepare()
  using capture = beginCapture()
  await run(`${whyUnwatched ? '' : 'flood other, '}patch d/e/old`)
  expect(capture.copyRest()).toBe(whyUnwatched ?? "the kernel's queue of changes overflowed")
  expectExact(capture)
})

test('the next snapshot has a change that the watch could not see', async () => {
  await prepare()
  await saveOnce()
  {
    using capture = beginCapture()
    // The watch ignores the files that its own process opens.
    Bun.mmap(join(dataOf('home'), 'd/e/old')).fill(1)
    await Bun.sleep(150)
    capture.copyRest()
    capture.finish()
  }
  await saveOnce()
})

test(
  'snapshots equal the files under random changes',
  async () => {
    await run(`seed ${seed}, random 300`)
    for (let round = 0; round < 10 * rounds; round++) {
      const isBusy = round % 2 === 1
      if (round % 4 === 0) await Bun.sleep(150)
      await run(isBusy ? 'churn' : '')
      using capture = beginCapture(round % 10 >= 4)
      // These scans are those that shorten the pause, and race with the writer.
      for (let scan = 0; scan < round % 5; scan++) {
        await run('random 30')
        capture.copyRest()
      }
      await run('rest, random 30')
      expect(capture.copyRest()).toBe(whyUnwatched)
      expectExact(capture, `round ${round}`)
    }
  },
  120_000 * rounds,
)
