/** The file of the Redis rows, `<data>/store/redis.mdb`. It is created at the first Redis entry. */
import { statSync } from 'node:fs'
import { totalmem } from 'node:os'
import { dirname } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { fsyncDirSync, fsyncFile } from '../../base/files/fsync.ts'
import { mebibyte } from '../../base/parse/size.ts'
import { memoryLimits, readOrEmpty } from '../../linux/own-cgroups.ts'
import { criticalScheduler } from '../../raft/scheduler.ts'
import { MachineFile, type MachineFileOptions } from '../disk/machine-file.ts'
import type { WriteBackLimits } from '../disk/write-back.ts'
import { freeBytesOf } from '../log/free-space.ts'
import { RedisDb } from './db.ts'
import { LmdbRedis } from './lmdb.ts'

const newFileBytes = mebibyte

/**
 * The log has every change, so rows are written late: a key that changes often then costs one page
 * for many changes. What is held must fit into memory several times, and into the free disk space.
 * `random` keeps a majority of the nodes from writing at the same moment.
 */
export function lateWriteLimits(
  memoryBytes: number,
  freeDiskBytes: number,
  random: number,
): Partial<WriteBackLimits> {
  const budgetBytes = Math.max(
    2 * mebibyte,
    Math.min(16 * mebibyte, memoryBytes / 128, freeDiskBytes / 32),
  )
  const bytesMax = budgetBytes * (1 - random / 8)
  // Fewer entries than the log keeps anyway, so that its compaction forces no write.
  return { bytesMax, rowsMax: Number.POSITIVE_INFINITY, entriesMax: 9000, heldFactor: 2 }
}

export class RedisFile extends MachineFile {
  readonly db: RedisDb

  /** Opens the file if it exists. Throws `StartError`. */
  constructor(options: MachineFileOptions) {
    super('redis', options)
    const memoryBytes = Math.min(totalmem(), ...memoryLimits(readOrEmpty).map(({ bytes }) => bytes))
    this.db = new RedisDb({
      records: this.#openIfExists(),
      create: () => this.#create(),
      scheduler: criticalScheduler,
      limits: () => lateWriteLimits(memoryBytes, freeBytesOf(options.dir), Math.random()),
    })
  }

  get isUsed(): boolean {
    return this.db.isUsed
  }

  protected reopen(): void {
    this.db.attach(this.#openIfExists())
  }

  /** LMDB begins its read transaction in another thread, and only then writes the first bytes. */
  protected override async copyRecords(path: string): Promise<void> {
    const onBegun = await new Promise<() => void>(resolve => this.db.whenWhole(resolve))
    const copied = super.copyRecords(path)
    const hasEnded = Promise.allSettled([copied]).then(() => true)
    try {
      while (!statSync(path, { throwIfNoEntry: false })?.size) {
        if (await Promise.race([hasEnded, Bun.sleep(2)])) break
      }
    } finally {
      onBegun()
    }
    await copied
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
