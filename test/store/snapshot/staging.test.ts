import { describe, expect, test } from 'bun:test'
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import {
  contentsOf,
  frameBytesMax,
  frameBytesTarget,
  framesOf,
} from '../../../src/store/snapshot/frames.ts'
import { treeMaker } from '../../files.ts'
import { seeded } from '../../seed.ts'
import { temporaryDir } from '../sample.ts'
import { newStaging, prepareSnapshot } from './staging-setup.ts'

const invalid = { code: 'snapshot-invalid' }

async function* all(...chunks: Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks
}

async function collect(stream: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const chunks: Uint8Array[] = []
  for await (const chunk of stream) chunks.push(chunk)
  return Buffer.concat(chunks)
}

/** Yields the complete frames, and then fails like a broken connection. */
async function* breakAfterFrames(frames: number): AsyncGenerator<Uint8Array> {
  let count = 0
  for await (const frame of framesOf(taken.path, 0)) {
    if (count === frames) {
      yield frame.subarray(0, 1000)
      throw new Error('the connection broke')
    }
    yield frame
    count += 1
  }
}

const tree = treeMaker()
const { taken } = await prepareSnapshot(tree())

function openStaging() {
  const stagedDir = join(tree(), 'staged')
  return { stagedDir, staging: newStaging(stagedDir) }
}

describe('receiving a snapshot', () => {
  test('stores it intact under its name', async () => {
    const { staging, stagedDir } = openStaging()
    expect(staging.receivedBytes(taken.name)).toBe(0)
    const snapshot = await staging.receive(taken, 0, framesOf(taken.path, 0))
    const { index, term, confState, name } = taken
    expect(snapshot).toEqual({ index, term, confState, data: name })
    expect(readFileSync(join(stagedDir, name))).toEqual(readFileSync(taken.path))
    expect(staging.receivedBytes(name)).toBe(taken.bytes)
    // Receiving it again needs no transfer.
    expect(await staging.receive(taken, taken.bytes, all())).toEqual(snapshot)
  })

  test('resumes where the connection broke', async () => {
    const { staging } = openStaging()
    await expect(staging.receive(taken, 0, breakAfterFrames(2))).rejects.toThrow('connection broke')
    const received = staging.receivedBytes(taken.name)
    expect(received).toBe(2 * frameBytesTarget)
    await expect(staging.receive(taken, 0, framesOf(taken.path, 0))).rejects.toMatchObject(invalid)
    await staging.receive(taken, received, framesOf(taken.path, received))
    expect(staging.receivedBytes(taken.name)).toBe(taken.bytes)
  })

  test('refuses contents that do not match the name, and starts over', async () => {
    const { staging, stagedDir } = openStaging()
    const swapped = { ...taken, name: taken.name.replace(/-\d+-/, '-99-') }
    await expect(staging.receive(swapped, 0, framesOf(taken.path, 0))).rejects.toThrow(/index/)
    const bytes = readFileSync(taken.path)
    bytes[bytes.length >> 1] = 255 ^ (bytes[bytes.length >> 1] ?? 0)
    const other = framesOf(join(tree({ other: bytes }), 'other'), 0)
    await expect(staging.receive(taken, 0, other)).rejects.toThrow(/its hash/)
    expect(readdirSync(stagedDir)).toEqual([])
    await staging.receive(taken, 0, framesOf(taken.path, 0))
  })

  test('refuses too many bytes, too few, and a concurrent transfer', async () => {
    const { staging } = openStaging()
    const short = { name: taken.name, bytes: taken.bytes - 1 }
    await expect(staging.receive(short, 0, framesOf(taken.path, 0))).rejects.toThrow(/too long/)
    const received = staging.receivedBytes(taken.name)
    await expect(staging.receive(taken, received, all())).rejects.toThrow(/ of \d+ bytes/)
    const receiving = staging.receive(taken, received, framesOf(taken.path, received))
    const second = staging.receive(taken, 0, framesOf(taken.path, 0))
    await expect(second).rejects.toMatchObject({ code: 'write-overload' })
    await receiving
  })

  test('refuses a snapshot that does not fit on the disk', async () => {
    const { stagedDir } = openStaging()
    const full = newStaging(stagedDir, '', Number.MAX_SAFE_INTEGER)
    const refused = full.receive(taken, 0, framesOf(taken.path, 0))
    await expect(refused).rejects.toMatchObject({ code: 'disk-full' })
  })

  test('removes the partial files of abandoned transfers', async () => {
    const { staging, stagedDir } = openStaging()
    const other = `1-1-${'0'.repeat(64)}`
    await expect(
      staging.receive({ name: other, bytes: 1e9 }, 0, breakAfterFrames(1)),
    ).rejects.toThrow()
    expect(readdirSync(stagedDir)).toEqual([`${other}.part`])
    await staging.receive(taken, 0, framesOf(taken.path, 0))
    expect(readdirSync(stagedDir)).toEqual([taken.name])
  })

  test('a restart removes everything but the snapshot being installed', () => {
    using dir = temporaryDir()
    const stagedDir = join(dir.path, 'staged')
    mkdirSync(stagedDir)
    for (const name of ['a', 'b', 'b.part']) writeFileSync(join(stagedDir, name), 'x')
    newStaging(stagedDir, 'b')
    expect(readdirSync(stagedDir)).toEqual(['b'])
  })
})

describe('frames', () => {
  test('are decoded however they are split', async () => {
    using dir = temporaryDir()
    const path = join(dir.path, 'file')
    const sizes = fc.array(fc.integer({ min: 1, max: 700_000 }), { minLength: 1, maxLength: 9 })
    await fc.assert(
      fc.property(fc.nat(3 * frameBytesMax), sizes, fc.nat(), async (length, cuts, skip) => {
        writeFileSync(path, Buffer.alloc(length, 'some contents'))
        const from = skip % (length + 1)
        const sent = await collect(framesOf(path, from))
        async function* cut(): AsyncGenerator<Uint8Array> {
          for (let at = 0, nth = 0; at < sent.length; nth++) {
            const size = cuts[nth % cuts.length] ?? 1
            yield sent.subarray(at, at + size)
            at += size
          }
        }
        expect((await collect(contentsOf(cut()))).equals(readFileSync(path).subarray(from))).toBe(
          true,
        )
      }),
      seeded(30),
    )
  })

  test('are refused if damaged anywhere', async () => {
    using dir = temporaryDir()
    const path = join(dir.path, 'file')
    writeFileSync(path, Buffer.alloc(3000, 'some contents'))
    const sent = await collect(framesOf(path, 0))
    for (let at = 0; at < sent.length; at += 7) {
      const bad = Buffer.from(sent)
      bad[at] = (bad[at] ?? 0) ^ 4
      await expect(collect(contentsOf(all(bad)))).rejects.toMatchObject(invalid)
    }
    const cut = sent.subarray(0, -1)
    await expect(collect(contentsOf(all(cut)))).rejects.toMatchObject(invalid)
    await expect(collect(contentsOf(all(Buffer.alloc(8))))).rejects.toMatchObject(invalid)
  })

  test('stop early if the file shrinks during the transfer', async () => {
    using dir = temporaryDir()
    const path = join(dir.path, 'file')
    writeFileSync(path, Buffer.alloc(2 * frameBytesTarget))
    const frames = framesOf(path, 0)
    await frames.next()
    truncateSync(path, frameBytesTarget)
    expect((await frames.next()).done).toBe(true)
    expect(statSync(path).size).toBe(frameBytesTarget)
  })
})
