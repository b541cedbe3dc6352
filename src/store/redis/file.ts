/** The file of the Redis rows, `<data>/store/redis.mdb`. It is created at the first Redis entry. */
import { dirname } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { fsyncDirSync, fsyncFile } from '../../base/fsync.ts'
import { criticalScheduler } from '../../raft/scheduler.ts'
import { MachineFile, type MachineFileOptions } from '../disk/machine-file.ts'
import { freeBytesOf } from '../log/free-space.ts'
import { RedisDb } from './db.ts'
import { LmdbRedis } from './lmdb.ts'

const newFileBytes = 1024 * 1024

export class RedisFile extends MachineFile {
  readonly db: RedisDb

  /** Opens the file if it exists. Throws `StartError`. */
  constructor(options: MachineFileOptions) {
    super('redis', options)
    this.db = new RedisDb({
      records: this.#openIfExists(),
      create: () => this.#create(),
      scheduler: criticalScheduler,
      // Small, since LMDB keeps the memory of its largest transaction, about a page for each key.
      // Staggered across nodes, so that a majority never stalls at once.
      limits: { rowsMax: 1024 + Math.floor(Math.random() * 768), entriesMax: 4000 },
    })
  }

  get isUsed(): boolean {
    return this.db.isUsed
  }

  protected reopen(): void {
    this.db.attach(this.#openIfExists())
  }

  #openIfExists(): LmdbRedis | undefined {
    // LMDB would initialise an emptied file, which would then pass for one that never had keys.
    return this.bytes > 0 ? this.#open() : undefined
  }

  #create(): LmdbRedis {
    const dir = dirname(this.path)
    if (freeBytesOf(dir) < newFileBytes) throw new FndError('disk-full')
    const records = this.#open()
    fsyncFile(this.path)
    fsyncDirSync(dir)
    return records
  }

  #open(): LmdbRedis {
    const records = new LmdbRedis(this.path, false, this.checks)
    this.records = records
    return records
  }
}
