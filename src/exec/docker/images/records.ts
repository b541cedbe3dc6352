/**
 * Records in `<data>/images.json` what fnd pulled, with which credentials, and when it was last
 * used. An image without a record was put in the daemon by the operator, and any app may use it.
 *
 * A pull is recorded before it begins, so that a crash cannot make an image that an app pulled with
 * its own credentials available to all apps.
 */

import { join } from 'node:path'
import { StartError } from '../../../base/errors.ts'
import { readTextIfExists, replaceFile } from '../../../base/files/fsync.ts'
import { tryParseJson } from '../../../base/parse/json-text.ts'
import { isSystemError } from '../../../linux/errors.ts'

export interface ImageRecord {
  /** Full names by which fnd pulled the image. */
  readonly names: readonly string[]
  /** Any app may use the image: it was pulled without credentials, or with the operator's. */
  readonly isOpen: boolean
  /** Fingerprints of the credentials that could pull the image. */
  readonly grants: readonly string[]
  readonly bytes: number
  readonly usedMs: number
}

/** A pull that is running, or whose outcome was never recorded. */
export interface PendingPull {
  readonly name: string
  /** Fingerprint of the app's credentials; null for the operator's, or none. */
  readonly grant: string | null
  /** The id that the name had before the pull, if any. */
  readonly before: string | null
}

interface RecordFile {
  readonly version: 1
  readonly images: Readonly<Record<string, ImageRecord>>
  readonly pending: readonly PendingPull[]
}

export interface PulledImage {
  readonly id: string
  readonly name: string
  readonly grant: string | null
  readonly bytes: number
  readonly nowMs: number
}

/** Times of last use are saved after this delay: they only decide what is removed first. */
const saveDelayMs = 60_000

export class ImageRecords {
  readonly #path: string
  readonly #images: Map<string, ImageRecord>
  #pending: readonly PendingPull[]
  #timer: ReturnType<typeof setTimeout> | undefined

  /** Throws `StartError` if the file is damaged: without it, any app could use private images. */
  constructor(dataDir: string) {
    this.#path = join(dataDir, 'images.json')
    const file = readFile(this.#path)
    this.#images = new Map(Object.entries(file.images))
    this.#pending = file.pending
  }

  get all(): ReadonlyMap<string, ImageRecord> {
    return this.#images
  }

  get pending(): readonly PendingPull[] {
    return this.#pending
  }

  get bytes(): number {
    let sum = 0
    for (const { bytes, names } of this.#images.values()) if (names.length > 0) sum += bytes
    return sum
  }

  /** Whether an app with this credential (undefined: none) may use the image. */
  isAllowed(id: string, grant: string | undefined): boolean {
    const record = this.#images.get(id)
    if (record === undefined || record.isOpen) return true
    return grant !== undefined && record.grants.includes(grant)
  }

  /** Throws a system error if the pull cannot be recorded; it must not begin then. */
  begin(pull: PendingPull): void {
    const before = this.#pending
    this.#pending = [...before, pull]
    try {
      this.#save()
    } catch (cause) {
      this.#pending = before
      throw cause
    }
  }

  /** Records a finished pull. `pulled` is undefined if it added no image that belongs to fnd. */
  end(pull: PendingPull, pulled: PulledImage | undefined): void {
    this.#pending = this.#pending.filter(one => one !== pull)
    if (pulled !== undefined) {
      const old = this.#images.get(pulled.id)
      const grants = pulled.grant === null ? [] : [pulled.grant]
      this.#images.set(pulled.id, {
        names: [...new Set([...(old?.names ?? []), pulled.name])],
        isOpen: (old?.isOpen ?? false) || pulled.grant === null,
        grants: [...new Set([...(old?.grants ?? []), ...grants])],
        bytes: pulled.bytes,
        usedMs: pulled.nowMs,
      })
    }
    this.#save()
  }

  touch(id: string, nowMs: number): void {
    const record = this.#images.get(id)
    if (record === undefined) return
    this.#images.set(id, { ...record, usedMs: nowMs })
    this.#saveLater()
  }

  #saveLater(): void {
    this.#timer ??= setTimeout(() => {
      if (!this.#saveUses()) this.#saveLater()
    }, saveDelayMs)
    this.#timer.unref()
  }

  /**
   * Returns false after a system error, such as a full disk. Only the times of last use are lost.
   */
  #saveUses(): boolean {
    try {
      this.#save()
      return true
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      return false
    }
  }

  /** Deletes the record of an image that is gone from the daemon. */
  forget(id: string): void {
    if (this.#images.delete(id)) this.#save()
  }

  /** Stops managing an image that others have tagged too; its access rights are kept. */
  disown(id: string): void {
    const record = this.#images.get(id)
    if (record === undefined) return
    this.#images.set(id, { ...record, names: [] })
    this.#save()
  }

  close(): void {
    if (this.#timer !== undefined) this.#saveUses()
  }

  /** Durable when it returns: access rights to images must survive a power failure. */
  #save(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    const file: RecordFile = {
      version: 1,
      images: Object.fromEntries(this.#images),
      pending: this.#pending,
    }
    replaceFile(this.#path, JSON.stringify(file))
  }
}

function readFile(path: string): RecordFile {
  const text = readTextIfExists(path)
  if (text === undefined) return { version: 1, images: {}, pending: [] }
  const file: Partial<RecordFile> = tryParseJson(text) ?? {}
  if (file.version === 1 && file.images !== undefined && file.pending !== undefined) {
    return { version: 1, images: file.images, pending: file.pending }
  }
  throw new StartError(
    `${path} is damaged or was written by a newer fnd. It records which app may use which image. ` +
      'Restore it, or remove the images that fnd pulled from the daemon and then delete this file.',
  )
}
