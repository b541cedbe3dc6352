/**
 * Measures the disk's own flush latency during a benchmark. Members that share a disk all wait when
 * it stalls, which says nothing about the system under test.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

interface Flush {
  readonly fromMs: number
  readonly untilMs: number
}

const sector = Buffer.alloc(512, 1)
/** Short enough to catch a relevant stall, and long enough not to slow the members. */
const restMs = 20

/** Repeatedly writes and flushes one sector, on the members' file system. */
export class DiskProbe implements AsyncDisposable {
  readonly #dir: string
  readonly #flushes: Flush[] = []
  readonly #probing: Promise<void>
  #isOver = false

  private constructor(dir: string, file: FileHandle) {
    this.#dir = dir
    this.#probing = this.#probe(file)
  }

  static async start(): Promise<DiskProbe> {
    const dir = mkdtempSync(join(tmpdir(), 'fnd-probe-'))
    return new DiskProbe(dir, await open(join(dir, 'file'), 'w'))
  }

  async #probe(file: FileHandle): Promise<void> {
    while (!this.#isOver) {
      const fromMs = performance.now()
      await file.write(sector, 0, sector.length, 0)
      await file.datasync()
      this.#flushes.push({ fromMs, untilMs: performance.now() })
      await Bun.sleep(restMs)
    }
    await file.close()
  }

  /** Returns the duration of the longest finished flush that overlaps the interval. */
  longestMs(fromMs: number, untilMs: number): number {
    const touching = this.#flushes.filter(one => one.fromMs <= untilMs && one.untilMs >= fromMs)
    return Math.max(0, ...touching.map(one => one.untilMs - one.fromMs))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true
    await this.#probing
    rmSync(this.#dir, { recursive: true })
  }
}
