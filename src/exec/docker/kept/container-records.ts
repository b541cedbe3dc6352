/**
 * What fnd must know of a service's container once it has stopped, in a file for each container.
 * Labels cannot have this, because they never change. Later releases read these files.
 */

import { mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { ignoreCodes } from '../../../base/errors.ts'
import { readTextIfExists, replaceFile } from '../../../base/files/fsync.ts'
import { tryParseJson } from '../../../base/parse/json-text.ts'
import * as is from '../../../base/shape.ts'
import { isSystemError } from '../../../linux/errors.ts'
import { isServiceLabel } from '../survivors/label.ts'

const isDir = is.object({
  path: is.text,
  label: is.text,
  sinceMs: is.optional(is.number),
  layers: is.optional(is.object({ dirs: is.array(is.text), untilMs: is.number })),
  /** The source of a regular expression. */
  disposable: is.optional(is.text),
})

export type ContainerRecord = is.Infer<typeof isRecord>
const isRecord = is.object({
  /** Docker's id. */
  id: is.where(is.text, id => /^\w+$/.test(id)),
  /** The id of its first instance, under which it has its mounted files. */
  filesId: is.text,
  imageId: is.text,
  /** Docker's NetworkMode, which may name a holder. */
  network: is.text,
  createdMs: is.number,
  appName: is.text,
  fnName: is.text,
  /** Its `version` is that of the last start. */
  label: isServiceLabel,
  /** The `definition` of its spec. */
  definition: is.text,
  /** Empty if fnd cannot read its files. */
  dirs: is.array(isDir),
  /** fnd has seen its exit, and so has logged its output. */
  hasEnded: is.boolean,
})

export class ContainerRecords {
  readonly #dir: string
  readonly #onNotice: (detail: string) => void
  readonly #all = new Map<string, ContainerRecord>()

  constructor(dataDir: string, onNotice: (detail: string) => void) {
    this.#dir = join(dataDir, 'containers')
    this.#onNotice = onNotice
    for (const name of ignoreCodes(['ENOENT'], () => readdirSync(this.#dir)) ?? []) {
      const record = tryParseJson(readTextIfExists(join(this.#dir, name)) ?? '')
      if (isRecord(record) && name === `${record.id}.json`) this.#all.set(record.id, record)
    }
  }

  get(id: string): ContainerRecord | undefined {
    return this.#all.get(id)
  }

  /** Oldest first. */
  list(): ContainerRecord[] {
    return [...this.#all.values()].sort((a, b) => a.createdMs - b.createdMs)
  }

  /** A full disk must not fail a start, so the record then stays in memory only. */
  set(record: ContainerRecord, isDurable: boolean): void {
    this.#all.set(record.id, record)
    this.#change(() => {
      mkdirSync(this.#dir, { recursive: true, mode: 0o700 })
      replaceFile(this.#pathOf(record.id), JSON.stringify(record), {
        sync: isDurable ? 'all' : 'none',
      })
    })
  }

  delete(id: string): void {
    if (this.#all.delete(id)) this.#change(() => rmSync(this.#pathOf(id), { force: true }))
  }

  #pathOf(id: string): string {
    return join(this.#dir, `${id}.json`)
  }

  #change(write: () => void): void {
    try {
      write()
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      this.#onNotice(`cannot write the record of a container: ${cause.message}`)
    }
  }
}
