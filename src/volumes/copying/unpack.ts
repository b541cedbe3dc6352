/** Checks the entries of a hostile tar, and hands them to a writer in batches. */

import { dirname, join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { type ReadEntry, readTar, type TarHeader } from '../../base/streams/tar.ts'
import { namesOf } from './archive.ts'
import { type Batch, type FileStep, type Owner, type Step, writeBatch } from './write-batch.ts'

/** Throws to refuse that many more bytes. */
type Admit = (bytes: number) => void | Promise<void>

export interface UnpackOptions {
  readonly admit?: Admit
  /** By default, the files are written on this thread. */
  readonly write?: (batch: Batch) => void | Promise<void>
  readonly withOwners?: boolean
  readonly idOffsets?: { readonly uid: number; readonly gid: number }
  /** The tar of an image may have hard links, and its pipes and devices are left out. */
  readonly isImage?: boolean
  /** Zeros become holes, and modes are kept even if they lock the owner out. */
  readonly isExact?: boolean
  readonly checkName?: (name: string) => void
}

const linksMax = 20_000
const batchBytesMax = 2 ** 20
const batchStepsMax = 256
/** Each entry counts as at least one block. */
const blockBytes = 4096
const zeros = Buffer.alloc(blockBytes)

/** `dir` must be empty. Nothing is written any more once the result has settled. */
export async function unpackInto(
  chunks: AsyncIterable<Uint8Array>,
  dir: string,
  options: UnpackOptions = {},
): Promise<void> {
  await using batches = new Batches(options)
  const unpacking = new Unpacking(dir, batches, options)
  for await (const entry of readTar(chunks)) await unpacking.add(entry)
  await unpacking.finish()
}

class Unpacking {
  readonly #top: string
  readonly #batches: Batches
  readonly #options: UnpackOptions
  /** Links are created last, when every directory exists, so nothing is created through a link. */
  readonly #links: Step[][] = []
  /** The modes that would keep a directory from being filled. */
  readonly #closingModes: Step[] = []
  #lastDirectory = ''

  constructor(dir: string, batches: Batches, options: UnpackOptions) {
    this.#top = Buffer.from(join(dir, '/')).toString('latin1')
    this.#batches = batches
    this.#options = options
  }

  async add({ header, content }: ReadEntry): Promise<void> {
    const batches = this.#batches
    const { isExact, isImage, checkName } = this.#options
    const { type, size } = header
    const { name, target } = namesOf(header)
    checkName?.(header.name)
    const path = this.#pathOf(name)
    batches.charge(isExact ? blockBytes : Math.max(size, blockBytes))
    const directory = type === 'directory' ? path : dirname(path)
    if (directory !== this.#lastDirectory) batches.add({ type: 'directory', path: directory })
    this.#lastDirectory = directory
    if (type === 'file') {
      await this.#addFile(path, { header, content })
    } else if (type === 'directory') {
      const mode = this.#modeOf(header, 0o700)
      batches.add({ type: 'mode', path, mode: mode | 0o700 }, ...this.#ownerSteps(path, header))
      // The caller must be able to move the directories at the top.
      if ((mode & 0o700) !== 0o700 && name.includes('/'))
        this.#closingModes.push({ type: 'mode', path, mode })
    } else if (type === 'symlink' && target && target.length < 4096) {
      this.#links.push([{ type, path, target }, ...this.#ownerSteps(path, header)])
      if (this.#links.length > linksMax)
        throw refusal(`one copy can have at most ${linksMax} links`)
    } else if (!isImage) {
      throw refusal(`${header.name} is not a file, a directory or a symbolic link`)
    } else if (type === 'link') {
      batches.add({ type, path, target: this.#pathOf(target) })
    }
    if (batches.isFull) await batches.send()
  }

  async finish(): Promise<void> {
    const batches = this.#batches
    for (const step of [...this.#links.flat(), ...this.#closingModes.toReversed()]) {
      batches.add(step)
      if (batches.isFull) await batches.send()
    }
    await batches.finish()
  }

  async #addFile(path: string, { header, content }: ReadEntry): Promise<void> {
    const batches = this.#batches
    const { isExact } = this.#options
    let step: FileStep = { type: 'file', path, isNew: true, pieces: [] }
    batches.add(step)
    let size = 0
    for await (const chunk of content) {
      const ranges: Range[] = isExact ? rangesWithData(chunk, size) : [[0, chunk.length]]
      for (let [start, end] of ranges) {
        while (start < end) {
          if (batches.isFull) {
            await batches.send()
            step = { type: 'file', path, isNew: false, pieces: [] }
            batches.add(step)
          }
          const bytes = batches.append(step, chunk.subarray(start, end), size + start)
          if (isExact) batches.charge(bytes)
          start += bytes
        }
      }
      size += chunk.length
    }
    const [mode, owner] = [this.#modeOf(header, 0o600), this.#ownerOf(header)]
    step.end = { size, mode, owner, modifiedMs: header.mtime.getTime() }
  }

  #pathOf(name: string): string {
    const path = join(this.#top, name)
    if (path.startsWith(this.#top)) return path
    throw refusal(`${Buffer.from(name, 'latin1')} leads out of the directory`)
  }

  #modeOf(header: TarHeader, least: number): number {
    const { mode = 0o644 } = header
    return this.#options.isExact
      ? Number(Object(header).pax?.['FND.mode'] ?? mode) & 0o1777
      : (mode & 0o777) | least
  }

  #ownerOf(header: TarHeader): Owner | undefined {
    const { withOwners, idOffsets = { uid: 0, gid: 0 } } = this.#options
    if (!withOwners) return undefined
    const { uid = header.uid, gid = header.gid } = Object(header).pax ?? {}
    return [Number(uid) + idOffsets.uid, Number(gid) + idOffsets.gid]
  }

  #ownerSteps(path: string, header: TarHeader): Step[] {
    const owner = this.#ownerOf(header)
    return owner === undefined ? [] : [{ type: 'owner', path, owner }]
  }
}

/** Collects the next batch while the last one is written. */
class Batches implements AsyncDisposable {
  readonly #options: UnpackOptions
  readonly #data = new Uint8Array(batchBytesMax)
  #length = 0
  #steps: Step[] = []
  #chargedBytes = 0
  #writing: Promise<void> = Promise.resolve()

  constructor(options: UnpackOptions) {
    this.#options = options
  }

  /** A large file fills its first batch at once, so its size is checked before it is read. */
  get isFull(): boolean {
    const isLarge = this.#chargedBytes > 2 * batchBytesMax
    return isLarge || this.#length === batchBytesMax || this.#steps.length >= batchStepsMax
  }

  /** Counts disk space, which is admitted before the present batch is written. */
  charge(bytes: number): void {
    this.#chargedBytes += bytes
  }

  add(...steps: Step[]): void {
    this.#steps.push(...steps)
  }

  /** Adds as much as fits to a step of the present batch, and returns how much that was. */
  append({ pieces }: FileStep, data: Uint8Array, position: number): number {
    const start = this.#length
    const bytes = Math.min(data.length, batchBytesMax - start)
    this.#data.set(data.subarray(0, bytes), start)
    this.#length += bytes
    const last = pieces.at(-1)
    if (last !== undefined && last[2] + last[1] - last[0] === position) last[1] += bytes
    else pieces.push([start, start + bytes, position])
    return bytes
  }

  async send(): Promise<void> {
    const { admit, write = writeBatch } = this.#options
    await this.#writing
    if (this.#chargedBytes > 0) await admit?.(this.#chargedBytes)
    const batch = { steps: this.#steps, data: this.#data.slice(0, this.#length) }
    this.#steps = []
    this.#length = this.#chargedBytes = 0
    this.#writing = Promise.resolve(write(batch))
    // The next `send` or `finish` reports the failure.
    this.#writing.catch(() => undefined)
  }

  async finish(): Promise<void> {
    await this.send()
    await this.#writing
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.allSettled([this.#writing])
  }
}

type Range = [start: number, end: number]

/**
 * The ranges of a chunk that are not all zeros. `offset` is the chunk's position in the file, to
 * whose blocks the ranges are aligned.
 */
function rangesWithData(chunk: Uint8Array, offset: number): Range[] {
  const ranges: Range[] = []
  for (let start = 0; start < chunk.length;) {
    const end = Math.min(chunk.length, start + blockBytes - ((offset + start) % blockBytes))
    if (zeros.compare(chunk, start, end, 0, end - start) !== 0) {
      const last = ranges.at(-1)
      if (last?.[1] === start) last[1] = end
      else ranges.push([start, end])
    }
    start = end
  }
  return ranges
}

function refusal(detail: string): FndError {
  return new FndError('volume-refused', { detail })
}
