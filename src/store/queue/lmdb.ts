/** The queue's records in an LMDB environment of their own. */

import { dirname } from 'node:path'
import type { RootDatabase } from 'lmdb'
import { openEnvironment } from '../disk/lmdb-file.ts'
import { LmdbRecords } from '../disk/lmdb-records.ts'
import { freeBytesOf } from '../log/free-space.ts'
import type { QueueRecords } from './ports.ts'

/** In the worst case each record dirties its own page. */
const pageBytes = 4096

export class LmdbQueue extends LmdbRecords<string> implements QueueRecords {
  readonly #root: RootDatabase<Uint8Array, string>

  /** Opens or creates the file in an existing directory. Throws `StartError`. */
  static open(path: string): LmdbQueue {
    return new LmdbQueue(openEnvironment<string>(path, freeBytesOf(dirname(path))), path)
  }

  private constructor(root: RootDatabase<Uint8Array, string>, path: string) {
    super({ root, path, slackOf: () => pageBytes })
    this.#root = root
  }

  keys(from: string, start: string, max: number): readonly string[] {
    const keys = this.keysIn({ start: from, limit: max })
    const end = keys.findIndex(key => !key.startsWith(start))
    return end < 0 ? keys : keys.slice(0, end)
  }

  /** Writes a consistent copy to a new file, off the event loop. */
  copyTo(path: string): Promise<void> {
    return this.#root.backup(path, true)
  }
}
