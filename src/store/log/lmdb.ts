/** The log's records in LMDB. */
import { join } from 'node:path'
import { StartError } from '../../base/errors.ts'
import { openEnvironment, withCorruptionHint } from '../disk/lmdb-file.ts'
import { LmdbRecords } from '../disk/lmdb-records.ts'
import { freeBytesOf } from './free-space.ts'
import type { LogRecords } from './ports.ts'
import type { LogKey } from './records.ts'

/** Numbers are before strings in LMDB's order, and names are strings. */
const allSegments = { start: [0, 0], end: [Number.MAX_SAFE_INTEGER, 0] }

/** Disk overhead allowed for each segment; other records are few and short. */
const segmentSlackBytes = 32 * 1024

export class LmdbLog extends LmdbRecords<LogKey> implements LogRecords {
  /** Opens or creates the file in an existing directory. Rejects with `StartError`. */
  static async open(dir: string): Promise<LmdbLog> {
    const path = join(dir, 'log.mdb')
    const root = openEnvironment<LogKey>(path, freeBytesOf(dir))
    try {
      // Builds before 0.1.0 kept the log in a named database, which would look like an empty log.
      const [name] = withCorruptionHint(path, () => [
        ...root.getKeys({ start: 'entries', limit: 1 }),
      ])
      if (name === 'entries') {
        throw new StartError(`${path} is older than fnd 0.1.0. Start 0.1.0 once to convert it.`)
      }
      const slackOf = (key: LogKey) => (typeof key === 'string' ? 0 : segmentSlackBytes)
      return new LmdbLog({ root, path, slackOf })
    } catch (error) {
      await root.close()
      throw error
    }
  }

  segmentKeys(): Iterable<[number, number]> {
    return this.keysIn(allSegments) as [number, number][]
  }
}
