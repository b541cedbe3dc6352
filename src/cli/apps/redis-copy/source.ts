/**
 * A Redis, or an app of fnd, whose keys are read. A Redis gets only ordinary commands: the format
 * of `DUMP` differs between versions and vendors, and a dump of a large key stalls the server.
 */
import { type InfoSections, keyCountsIn, parseInfo } from '../../../redis/info.ts'
import type { Args } from '../../../redis/types.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import { ErrorReply, listOf, numberOf, type Reply, type Send, textOf } from './resp.ts'

/** One key cannot be copied, and the others can. The message gives the reason. */
export class KeyFailure extends Error {}

/** The arguments of a `RESTORE`. The deadline is in Unix milliseconds, or 0 for none. */
export type Dump = readonly [key: Bytes, deadline: string, payload: Bytes]

export interface KeyPage {
  readonly keys: Bytes[]
  /** For some of the keys. */
  readonly dumps: Dump[]
}

/** `SCAN` repeats keys of its latest pages if the server shrinks its table meanwhile. */
const rememberedPages = 8
const pageBytes = 512 * 1024
const pageItemsMax = 5000

export class Source {
  readonly send: Send
  readonly #pattern: Bytes
  /** Empty if the user may not run `INFO`. */
  info: InfoSections = {}
  hasListScan = false
  #hasExpireTime = false
  #mayExpireFields = false
  #clockAheadMs = 0

  private constructor(send: Send, pattern: Bytes) {
    this.send = send
    this.#pattern = pattern
  }

  static async ofApp(send: Send, pattern: Bytes): Promise<Source> {
    const source = new Source(send, pattern)
    source.hasListScan = source.#hasExpireTime = true
    await source.#inspect()
    return source
  }

  static async ofServer(send: Send, pattern: Bytes): Promise<Source> {
    const source = new Source(send, pattern)
    // Without arguments these do nothing, and the error shows whether the server has them.
    const has = async (name: string) => /wrong number/.test(String(await source.call(name)))
    await source.#inspect()
    source.#hasExpireTime = await has('PEXPIRETIME')
    source.#mayExpireFields = await has('HPTTL')
    source.hasListScan = await has('FND.LSCAN')
    return source
  }

  /** Database 0, and the others that had keys when the source was opened, in order. */
  get databases(): number[] {
    return [...new Set([0, ...keyCountsIn(this.info).keys()])].sort((a, b) => a - b)
  }

  /** The same source, read through the `send` of another database. */
  through(send: Send): Source {
    const source = new Source(send, this.#pattern)
    source.info = this.info
    source.hasListScan = this.hasListScan
    source.#hasExpireTime = this.#hasExpireTime
    source.#mayExpireFields = this.#mayExpireFields
    source.#clockAheadMs = this.#clockAheadMs
    return source
  }

  async #inspect(): Promise<void> {
    this.info = await this.#readInfo()
    const time = await this.call('TIME')
    if (!Array.isArray(time)) return
    this.#clockAheadMs =
      numberOf(time[0]) * 1000 + Math.floor(numberOf(time[1]) / 1000) - Date.now()
  }

  async #readInfo(): Promise<InfoSections> {
    const reply = await this.call('INFO', 'default')
    return typeof reply === 'string' ? parseInfo(reply) : {}
  }

  async call(...command: Args): Promise<Reply> {
    return (await this.send([command]))[0] ?? null
  }

  /** By the source's clock. */
  nowMs(): number {
    return Date.now() + this.#clockAheadMs
  }

  /** Whether the server was written to since it was opened. Undefined if that cannot be known. */
  async hasChanged(): Promise<boolean | undefined> {
    const [before, after] = [this.info.Persistence, (await this.#readInfo()).Persistence]
    const changes = after?.rdb_changes_since_last_save
    if (before === undefined || changes === undefined) return undefined
    // Saving resets the count in Redis, as a new leader or `fnd redis flush` does in fnd.
    const wasReset = ['rdb_last_save_time', 'fnd_counters_id'].some(
      name => before[name] !== after?.[name],
    )
    if (wasReset) return Number(changes) > 0 || undefined
    return changes !== before.rdb_changes_since_last_save
  }

  async *keyPages(): AsyncGenerator<Bytes[]> {
    for await (const { keys } of this.pages(false)) yield keys
  }

  /** Only fnd adds dumps, of its smallest keys. That saves four commands for each of them. */
  async *pages(wantsDumps = this.hasListScan): AsyncGenerator<KeyPage> {
    const recent: Set<Bytes>[] = []
    let [cursor, asksForDumps] = ['0', wantsDumps]
    do {
      const scan = ['SCAN', cursor, 'MATCH', this.#pattern, 'COUNT', '1000']
      let reply = asksForDumps ? await this.call(...scan, 'FND.DUMPS') : undefined
      // A leader of 0.9.0 refuses the option.
      asksForDumps = Array.isArray(reply)
      if (!asksForDumps) reply = await this.call(...scan)
      const [next, listed, dumped = []] = listOf(reply)
      const keys = new Set(listOf(listed).map(textOf))
      for (const earlier of recent) for (const key of keys.intersection(earlier)) keys.delete(key)
      yield { keys: [...keys], dumps: dumpsIn(listOf(dumped)) }
      recent.push(keys)
      if (recent.length > rememberedPages) recent.shift()
      cursor = textOf(next)
    } while (cursor !== '0')
  }

  deadlineCommand(key: Bytes): Args {
    return [this.#hasExpireTime ? 'PEXPIRETIME' : 'PTTL', key]
  }

  /** In Unix milliseconds. It is 0 for none, and undefined if the key is gone. */
  deadlineOf(reply: Reply | undefined): number | undefined {
    const time = numberOf(reply)
    if (time < 0) return time === -1 ? 0 : undefined
    return Math.min(time + (this.#hasExpireTime ? 0 : this.nowMs()), Number.MAX_SAFE_INTEGER)
  }

  /** Returns the keys of those hashes in which one of the given fields has its own expiry time. */
  async findExpiringFields(hashes: readonly { key: Bytes; items: Args }[]): Promise<Set<Bytes>> {
    if (!this.#mayExpireFields) return new Set()
    const replies = await this.send(
      hashes.map(({ key, items }) => {
        const names = items.filter((_, at) => at % 2 === 0)
        return ['HPTTL', key, 'FIELDS', String(names.length), ...names]
      }),
    )
    const found = hashes.filter((_, at) => listOf(replies[at]).some(time => numberOf(time) >= 0))
    return new Set(found.map(({ key }) => key))
  }

  /** Returns a function that reads the next page, with a count that suits the size of the items. */
  pager(itemsMax = pageItemsMax): (command: (count: number) => Args) => Promise<Reply[]> {
    let count = 16
    return async command => {
      let reply = await this.call(...command(count))
      // The usual cause is that the items have become much larger.
      if (reply instanceof ErrorReply && count > 1) {
        count = 1
        reply = await this.call(...command(count))
      }
      const fitting = Math.ceil((count * pageBytes) / sizeOf(reply))
      count = Math.min(fitting, 8 * count, itemsMax)
      return listOf(reply)
    }
  }
}

function dumpsIn(items: readonly Reply[]): Dump[] {
  const dumps: Dump[] = []
  for (let at = 0; at < items.length; at += 3)
    dumps.push([textOf(items[at]), textOf(items[at + 1]), textOf(items[at + 2])])
  return dumps
}

export function sizeOf(value: Reply | Args): number {
  if (typeof value === 'string') return value.length + 8
  return Array.isArray(value) ? value.reduce<number>((sum, item) => sum + sizeOf(item), 8) : 8
}
