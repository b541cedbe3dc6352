/** What a thread reads from a Btrfs snapshot, while the files go on changing. */
import { afterAll, beforeEach, expect, test } from 'bun:test'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { makeSubvolume, removeSubvolume } from '../../../src/volumes/disk/btrfs.ts'
import { checkOut } from '../../../src/volumes/disk/checkout.ts'
import { VolumeThread } from '../../../src/volumes/disk/thread-client.ts'
import {
  captureFromSubvolume,
  captureInPlace,
} from '../../../src/volumes/snapshots/capture-steps.ts'
import { KeptWatches } from '../../../src/volumes/snapshots/kept-watches.ts'
import { LoopDisk } from './loop-disk.ts'

const disk = new LoopDisk('btrfs', 600)
const thread = new VolumeThread()
let dir = ''
const at = (name: string) => join(dir, 'files/data', name)
afterAll(() => {
  thread[Symbol.dispose]()
  disk[Symbol.dispose]()
})
beforeEach(() => {
  dir = join(disk.dir, crypto.randomUUID())
  makeSubvolume(dir, dirname(dir))
  mkdirSync(at(''), { recursive: true })
  writeFileSync(at('file'), 'aaaa')
})

/** A file that has just changed is read again in any case. */
const letTimesAge = () => Bun.sleep(150)

interface Steps {
  readonly beforePause?: () => unknown
  readonly afterPause?: () => unknown
  readonly isInPlace?: boolean
}

/** Returns what the snapshot has of the file, or else the obstacle. */
async function snapshot({ beforePause, afterPause, isInPlace }: Steps = {}): Promise<string> {
  const dirs = { dir, packsDir: disk.dir, draftsDir: `${dir}.drafts` }
  const request = { ...dirs, damaged: [], limitBytes: 0, compacts: true }
  const frozen = async (task: () => Promise<void>) => {
    await beforePause?.()
    await task()
    await afterPause?.()
    await letTimesAge()
  }
  const job = {
    watches: new KeptWatches(),
    thread,
    request,
    frozen,
    needsPause: async () => true,
  }
  await letTimesAge()
  const result = await (isInPlace
    ? captureInPlace(job, () => undefined)
    : captureFromSubvolume(job, `${dir}.copy`))
  removeSubvolume(`${dir}.copy`)
  if (typeof result === 'string') return result
  checkOut({ ...dirs, dir: `${dir}.out`, root: result.root, isDurable: false })
  return readFileSync(`${dir}.out/files/data/file`, 'utf8')
}

test('a write just after the pause is in the next snapshot, and not in this one', async () => {
  const write = (text: string) => () => writeFileSync(at('file'), text, { flag: 'r+' })
  expect(await snapshot({ beforePause: write('bbbb'), afterPause: write('cccc') })).toBe('bbbb')
  expect(await snapshot()).toBe('cccc')
})

test('writes through a mapping are found, also when the two ways alternate', async () => {
  const mapped = Bun.mmap(at('file'))
  for (const [round, isInPlace] of [false, false, true, false, false, true].entries()) {
    const beforePause = () => mapped.fill(0x30 + round)
    expect(await snapshot({ beforePause, isInPlace })).toBe(`${round}`.repeat(4))
    expect(await snapshot({ isInPlace })).toBe(`${round}`.repeat(4))
  }
})

test('a subvolume that appears just before the pause is noticed', async () => {
  const beforePause = () => makeSubvolume(at('inner'), at(''))
  expect(await snapshot({ beforePause })).toContain('another subvolume')
  expect(await snapshot({ isInPlace: true })).toBe('aaaa')
})

test('a refusal of Btrfs is an obstacle', async () => {
  mkdirSync(`${dir}.copy`)
  expect(await snapshot()).toBe('Btrfs refused a snapshot: EEXIST')
})
