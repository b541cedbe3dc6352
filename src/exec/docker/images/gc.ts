/**
 * Removes the least recently used of the images that fnd pulled, while they exceed a total size or
 * the daemon's disk is nearly full. It removes only names that fnd pulled: an image that was also
 * tagged by hand stays.
 */

import { FndError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/log.ts'
import { SingleFlight } from '../../../base/serial.ts'
import type { DockerConfig } from '../../../config/docker.ts'
import { diskUsage, isNearlyFull } from '../../../health/disk.ts'
import { isSystemError } from '../../../linux/errors.ts'
import { fullName, parseReference } from '../../../model/images/reference.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { findImage, imageIds } from './inspect.ts'
import { removableImages } from './policy.ts'
import type { ImageRecords } from './records.ts'
import { imageDirOf } from './store-dir.ts'

export interface ImageGcOptions {
  readonly engine: Engine
  readonly records: ImageRecords
  readonly log: Logger
  /** 0 = no limit. Layers that images share count for each of them. */
  readonly bytesMax: number
  readonly isDiskLow: () => Promise<boolean>
  /** References that are never removed. */
  readonly kept: readonly string[]
  readonly graceMs: number
  readonly nowMs: () => number
  readonly inUse: () => Iterable<string>
}

/** Whether the disk with the daemon's images is nearly full. False if fnd cannot see that disk. */
export async function isDaemonDiskLow(engine: Engine, { host }: DockerConfig): Promise<boolean> {
  if (host?.kind !== 'unix') return false
  try {
    return isNearlyFull(diskUsage(imageDirOf(await engine.facts())))
  } catch (cause) {
    // fnd may run in a container, or behind a proxy that forbids the request.
    if (!(isSystemError(cause) || cause instanceof DockerError)) throw cause
    return false
  }
}

export class ImageGc {
  readonly #options: ImageGcOptions
  readonly #kept: ReadonlySet<string>
  readonly #collection = new SingleFlight(() => this.#run())
  #isClosed = false
  /** Images removed since the start. */
  removed = 0

  constructor(options: ImageGcOptions) {
    this.#options = options
    const names = options.kept.map(parseReference).filter(one => one !== undefined)
    this.#kept = new Set(names.map(fullName))
  }

  /** Errors from the daemon are only logged; the next run retries. */
  collect(): Promise<void> {
    return this.#collection.run()
  }

  async #run(): Promise<void> {
    try {
      if (this.#options.records.all.size > 0) await this.#prune()
      await this.#collect()
    } catch (cause) {
      if (!(cause instanceof FndError || isSystemError(cause))) throw cause
      this.#options.log.warn({ err: cause }, 'image garbage collection failed')
    }
  }

  /** Forgets images that were removed outside of fnd. */
  async #prune(): Promise<void> {
    const { engine, records } = this.#options
    const known = [...records.all]
    const ids = await imageIds(engine)
    for (const [id, record] of known) {
      // A record that was replaced meanwhile belongs to a later pull.
      if (!ids.has(id) && records.all.get(id) === record) records.forget(id)
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#collection.settled()
  }

  async #needsRoom(): Promise<boolean> {
    const { records, bytesMax, isDiskLow } = this.#options
    if (records.all.size === 0) return false
    return (bytesMax > 0 && records.bytes > bytesMax) || (await isDiskLow())
  }

  async #collect(): Promise<void> {
    const { records, bytesMax, graceMs, nowMs } = this.#options
    if (!(await this.#needsRoom())) return
    const inUse = new Set(this.#options.inUse())
    const ids = removableImages(records.all, {
      bytesMax,
      graceMs,
      nowMs: nowMs(),
      isKept: (id, { names }) => inUse.has(id) || names.some(name => this.#kept.has(name)),
    })
    for (const id of ids) {
      if (this.#isClosed || !(await this.#needsRoom())) return
      await this.#remove(id)
    }
  }

  async #remove(id: string): Promise<void> {
    const { engine, records, log } = this.#options
    const names = records.all.get(id)?.names ?? []
    let found = await findImage(engine, id)
    const held = [...(found?.tags ?? []), ...(found?.digests ?? [])]
    for (const name of names.filter(one => held.includes(one))) {
      if (!(await this.#untag(name))) return
    }
    found = await findImage(engine, id)
    if (found !== undefined && found.tags.length === 0) {
      if (!(await this.#untag(id))) return
      found = await findImage(engine, id)
    }
    if (found !== undefined) return records.disown(id)
    this.removed += 1
    records.forget(id)
    log.info({ image: id, names }, 'removed an unused image')
  }

  /** False if the daemon refuses, for example because a container uses the image. */
  async #untag(name: string): Promise<boolean> {
    try {
      await this.#options.engine.request(docker => docker.getImage(name).remove())
      return true
    } catch (cause) {
      // 409 means in use. Other errors may be gone by the next run.
      if (!(cause instanceof DockerError)) throw cause
      return cause.statusCode === 404
    }
  }
}
