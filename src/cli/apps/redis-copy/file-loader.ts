/** Loads a file of `fnd redis export` into an app, so that each key appears whole or not at all. */
import { matchesGlob } from '../../../redis/glob.ts'
import type { Args } from '../../../redis/types.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import {
  batchBytes,
  type CopyOptions,
  type Counts,
  failIfFull,
  findExisting,
  renameScript,
} from './copier.ts'
import {
  type ExportRecord,
  type RenameRecord,
  readExport,
  type SmallRecord,
} from './export-file.ts'
import { ErrorReply, type Reply } from './resp.ts'
import { sizeOf } from './source.ts'

const pageKeys = 1000

/** The keys of one database in a file that match a pattern. */
export class FileSource {
  readonly database: number
  /** By their temporary name, because the file names such a key only after its content. */
  readonly largeKeys = new Map<Bytes, RenameRecord>()
  readonly #path: string
  readonly #pattern: Bytes

  private constructor(path: string, database: number, pattern: Bytes) {
    this.#path = path
    this.database = database
    this.#pattern = pattern
  }

  /**
   * Returns a source for each database with matching keys. It reads the whole file, so that nothing
   * is imported from one that is malformed.
   */
  static async open(path: string, pattern: Bytes): Promise<FileSource[]> {
    const sources = new Map<number, FileSource>()
    for await (const [record, database] of readExport(path)) {
      const source = sources.get(database) ?? new FileSource(path, database, pattern)
      if (!('key' in record) || !source.matches(record.key)) continue
      sources.set(database, source)
      if (record.kind === 'rename') source.largeKeys.set(record.copy, record)
    }
    return [...sources.values()]
  }

  async *records(): AsyncGenerator<ExportRecord> {
    for await (const [record, database] of readExport(this.#path)) {
      if (database === this.database) yield record
    }
  }

  matches(key: Bytes): boolean {
    return this.#pattern === '*' || matchesGlob(this.#pattern, key)
  }

  async *keyPages(): AsyncGenerator<Bytes[]> {
    const page: Bytes[] = []
    for await (const record of this.records()) {
      if ('key' in record && this.matches(record.key) && !hasExpired(record)) page.push(record.key)
      if (page.length === pageKeys) yield page.splice(0)
    }
    yield page
  }
}

/** A large key whose parts are being read. Those of a `skipped` one are not sent. */
interface Build {
  state: 'writing' | 'skipped'
  readonly record: RenameRecord
  readonly existed: boolean
  readonly unsent: Args[]
}

export class FileLoader {
  readonly counts: Counts
  readonly #source: FileSource
  readonly #options: Omit<CopyOptions, 'source'>
  readonly #small: SmallRecord[] = []
  #smallBytes = 0
  /** The next small keys are read while the app stores the last ones. */
  #sending = Promise.resolve()
  #build: Build | undefined

  constructor(source: FileSource, options: Omit<CopyOptions, 'source'>, counts: Counts) {
    this.counts = counts
    this.#source = source
    this.#options = options
  }

  async run(): Promise<void> {
    try {
      for await (const record of this.#source.records()) {
        if (record.kind === 'small') await this.#addSmall(record)
        else if (record.kind === 'part') await this.#addPart(record.copy, record.command)
        else if (this.#build !== undefined) await this.#finish(this.#build)
      }
      await this.#sending
      await this.#sendSmall()
    } finally {
      await Promise.allSettled([this.#sending])
      const copy = this.#build?.record.copy
      // If this fails too, the first error matters more, and the temporary key expires.
      if (copy !== undefined) await this.#options.target([['UNLINK', copy]]).catch(() => undefined)
    }
  }

  async #addSmall(record: SmallRecord): Promise<void> {
    if (!this.#source.matches(record.key)) return
    this.#small.push(record)
    this.#smallBytes += sizeOf([record.key, record.payload])
    if (this.#smallBytes < batchBytes) return
    await this.#sending
    this.#sending = this.#sendSmall()
    // A failure is thrown before the next request.
    this.#sending.catch(() => undefined)
  }

  async #sendSmall(): Promise<void> {
    const { target, existing } = this.#options
    const records = this.#small.splice(0)
    this.#smallBytes = 0
    const keys = records.map(({ key }) => key)
    const present = new Set(existing === 'refuse' ? [] : await findExisting(target, keys))
    const wanted = records.filter(record => this.#admit(record, present.has(record.key)))
    const flags = existing === 'replace' ? ['ABSTTL', 'REPLACE'] : ['ABSTTL']
    const replies = await this.#send(
      wanted.map(({ key, deadline, payload }) => ['RESTORE', key, deadline, payload, ...flags]),
    )
    for (const [at, { key }] of wanted.entries()) this.#count(key, present.has(key), replies[at])
    failIfFull(replies)
  }

  async #addPart(copy: Bytes, command: Args): Promise<void> {
    const record = this.#source.largeKeys.get(copy)
    if (record === undefined) return
    await this.#sending
    this.#build ??= await this.#begin(record)
    const build = this.#build
    if (build.state === 'skipped') return
    build.unsent.push(command)
    // An export ends each batch by renewing the expiry of the temporary key.
    if (command[0] === 'PEXPIRE') await this.#sendParts(build)
  }

  async #begin(record: RenameRecord): Promise<Build> {
    const existed = (await findExisting(this.#options.target, [record.key])).length > 0
    const state = this.#admit(record, existed) ? 'writing' : 'skipped'
    // An import of this file that was killed may have left the temporary key behind.
    return { state, record, existed, unsent: [['UNLINK', record.copy]] }
  }

  async #sendParts(build: Build): Promise<void> {
    const replies = await this.#send(build.unsent.splice(0))
    failIfFull(replies)
    const refusal = replies.find(reply => reply instanceof ErrorReply)
    if (refusal === undefined) return
    build.state = 'skipped'
    this.#count(build.record.key, build.existed, refusal)
    await this.#send([['UNLINK', build.record.copy]])
  }

  async #finish(build: Build): Promise<void> {
    const { copy, key, lengthCommand, length, deadline } = build.record
    if (build.state === 'writing') {
      const args = [lengthCommand, length, deadline, this.#options.existing]
      build.unsent.push(['EVAL', renameScript, '2', copy, key, ...args])
      await this.#sendParts(build)
    }
    if (build.state === 'writing') this.#count(key, build.existed, 'OK')
    this.#build = undefined
  }

  /** Counts a key that is left out. One that has expired must not replace a key of the app. */
  #admit(record: SmallRecord | RenameRecord, exists: boolean): boolean {
    if (hasExpired(record)) this.counts.vanished++
    else if (exists && this.#options.existing === 'keep') this.counts.kept++
    else return true
    return false
  }

  #count(key: Bytes, existed: boolean, reply: Reply | undefined): void {
    if (!(reply instanceof ErrorReply)) {
      this.counts.copied++
      if (existed) this.counts.replaced++
    } else if (reply.message.startsWith('BUSYKEY') && this.#options.existing === 'keep') {
      this.counts.kept++
    } else if (!reply.message.startsWith('OOM')) {
      this.counts.failed++
      this.#options.onFailure(key, reply.message)
    }
  }

  #send(commands: readonly Args[]): Promise<Reply[]> {
    this.#options.signal.throwIfAborted()
    this.#options.onProgress(this.counts)
    return this.#options.target(commands)
  }
}

function hasExpired({ deadline }: SmallRecord | RenameRecord): boolean {
  return deadline !== '0' && Number(deadline) <= Date.now()
}
