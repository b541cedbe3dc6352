/** Copies of bundles, for hosts that allow no overlay. The next one is made ahead of need. */
import { chmod, lstat, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { isSystemError } from '../../linux/errors.ts'
import { removeTree } from '../files/remove-tree.ts'

export interface Copier {
  /** Copies a bundle to a directory that does not exist yet. */
  copy(image: string, target: string): Promise<void>
  isIntact(image: string, dir: string, copiedMs: number): boolean
}

interface Spare {
  readonly dir: string
  readonly copiedMs: number
}

/** Bundles for which a spare copy is kept. */
const sparesMax = 4

export class Copies {
  readonly #dir: string
  readonly #copier: Copier
  /** By image, least recently used first. Undefined if the copy failed. */
  readonly #spares = new Map<string, Promise<Spare | undefined>>()
  readonly #removals = new Set<Promise<void>>()
  #count = 0

  constructor(dir: string, copier: Copier) {
    this.#dir = dir
    this.#copier = copier
  }

  /** The caller owns the directory. Rejects with `FndError`. */
  async take(image: string): Promise<string> {
    const making = this.#spares.get(image)
    this.#spares.delete(image)
    const spare = await making
    if (spare === undefined) return this.#copy(image)
    if (this.#copier.isIntact(image, spare.dir, spare.copiedMs)) return spare.dir
    this.remove(spare.dir)
    return this.#copy(image)
  }

  prepare(image: string): void {
    if (this.#spares.has(image)) return
    // `take` tries again, and reports the failure.
    this.#spares.set(
      image,
      this.#copy(image).then(
        dir => ({ dir, copiedMs: Date.now() }),
        () => undefined,
      ),
    )
    for (const [oldest, spare] of [...this.#spares].slice(0, -sparesMax)) {
      this.#spares.delete(oldest)
      this.remove(spare.then(one => one?.dir))
    }
  }

  /** Removes a directory in the background, because it may have 200,000 files. */
  remove(dir: string | Promise<string | undefined>): void {
    const removal = removeLargeTree(dir).finally(() => this.#removals.delete(removal))
    this.#removals.add(removal)
  }

  async close(): Promise<void> {
    for (const spare of this.#spares.values()) this.remove(spare.then(one => one?.dir))
    await Promise.all(this.#removals)
  }

  async #copy(image: string): Promise<string> {
    this.#count += 1
    const target = join(this.#dir, `c${this.#count}`)
    try {
      await this.#copier.copy(image, target)
      return target
    } catch (cause) {
      this.remove(target)
      const detail = `its files could not be copied: ${(cause as Error).message}`
      throw new FndError('init-failed', { detail, cause })
    }
  }
}

async function removeLargeTree(found: string | Promise<string | undefined>): Promise<void> {
  const dir = await found
  if (dir === undefined) return
  try {
    await rm(dir, { recursive: true, force: true }).catch(() => removeTree(dir))
  } catch (cause) {
    // The next start of fnd removes what is left.
    if (!isSystemError(cause)) throw cause
  }
}

/** Makes a copy writable for any uid that an instance may get. Only root can enter its parent. */
export async function openToAll(dir: string | Buffer): Promise<void> {
  await chmod(dir, 0o777)
  // A name need not be UTF-8.
  const top = Buffer.from(dir)
  const paths = (await readdir(dir, 'latin1')).map(name =>
    Buffer.concat([top, Buffer.from(`/${name}`, 'latin1')]),
  )
  const entries = await Promise.all(paths.map(async path => ({ path, stats: await lstat(path) })))
  const files = entries.filter(({ stats }) => stats.isFile())
  await Promise.all(files.map(({ path, stats }) => chmod(path, stats.mode | 0o666)))
  for (const { path, stats } of entries) if (stats.isDirectory()) await openToAll(path)
}
