/** The commands over rows in memory, with a clock that tests move. */
import { entryWork } from '../../../src/redis/data/work.ts'
import { execute, type Outcome, sweep } from '../../../src/redis/execute.ts'
import { ScriptEngines } from '../../../src/redis/lua/engines.ts'
import type {
  Args,
  ExecutionContext,
  ExecutionLimits,
  Protocol,
  Request,
  RowCursor,
  Rows,
} from '../../../src/redis/types.ts'
import type { Bytes } from '../../../src/store/redis/codec.ts'

/** A parsed reply. All but bulk strings, integers, nulls and arrays keep their first character. */
export type Value = string | number | null | Value[] | { tag: string; value: string | Value[] }

/** Returns the value at `start` and its end, or nothing if the text ends before it does. */
export function parseValue(text: Bytes, start = 0): [Value, number] | undefined {
  const lineEnd = text.indexOf('\r\n', start)
  if (lineEnd < 0) return undefined
  const [tag, line] = [text.charAt(start), text.slice(start + 1, lineEnd)]
  let at = lineEnd + 2
  if (tag === '_' || (tag === '$' && line === '-1')) return [null, at]
  if (tag === ':' && Number.isSafeInteger(Number(line))) return [Number(line), at]
  if (tag === '$' || tag === '=') {
    const end = at + Number(line)
    return end + 2 > text.length ? undefined : [text.slice(at, end), end + 2]
  }
  if (!'*%~'.includes(tag) || line === '-1') return [{ tag, value: line }, at]
  const items: Value[] = []
  while (items.length < Number(line) * (tag === '%' ? 2 : 1)) {
    const item = parseValue(text, at)
    if (item === undefined) return undefined
    items.push(item[0])
    at = item[1]
  }
  return [tag === '*' ? items : { tag, value: items }, at]
}

export class MemoryRows implements Rows {
  readonly values = new Map<Bytes, Bytes>()
  private readonly keys: Bytes[] = []
  undo: [Bytes, Bytes | undefined][] = []
  bytes = 0
  reads = 0

  private positionOf(key: Bytes): number {
    let [low, high] = [0, this.keys.length]
    while (low < high) {
      const middle = (low + high) >> 1
      if ((this.keys[middle] as Bytes) < key) low = middle + 1
      else high = middle
    }
    return low
  }

  get(key: Bytes): Bytes | undefined {
    this.reads++
    return this.values.get(key)
  }

  put(key: Bytes, value: Bytes | undefined): void {
    if (key.length > 1900) throw new Error(`a row's key has ${key.length} bytes`)
    const old = this.values.get(key)
    this.undo.push([key, old])
    if (old !== undefined) this.bytes -= key.length + old.length
    if (value !== undefined) {
      if (old === undefined) this.keys.splice(this.positionOf(key), 0, key)
      this.values.set(key, value)
      this.bytes += key.length + value.length
    } else if (this.values.delete(key)) this.keys.splice(this.positionOf(key), 1)
  }

  delete(key: Bytes): void {
    this.put(key, undefined)
  }

  range(start: Bytes, end: Bytes, isReverse = false, cut = 0): RowCursor {
    const [first, last] = [this.positionOf(start), this.positionOf(end) - 1]
    const writes = this.undo.length
    let step = 0
    const cursor = {
      key: '',
      value: '',
      next: (): boolean => {
        if (this.undo.length !== writes) throw new Error('a row was written during a range')
        if (step > last - first) return false
        const key = this.keys[isReverse ? last - step++ : first + step++] as Bytes
        Object.assign(cursor, { key: key.slice(cut), value: this.get(key) })
        return true
      },
      skip: (count: number): number => {
        let skipped = 0
        while (skipped < count && cursor.next()) skipped++
        return skipped
      },
    }
    return cursor
  }
}

const sharedEngines = new ScriptEngines()

/** Whether any key has hidden ranges, given rows whose keys may begin with an app's number. */
export function hasHiddenRows(rows: ReadonlyMap<Bytes, unknown>): boolean {
  return rows.keys().some(key => /^.?(d|e.)\0{3}.h/s.test(key))
}

export class MemoryRedis implements ExecutionContext {
  readonly appId = 'app'
  readonly rows = new MemoryRows()
  readonly limits: ExecutionLimits
  readonly counters = { id: '', hits: 0, misses: 0, expired: 0, writes: 0 }
  work = entryWork
  nowMs = 1_700_000_000_000
  /** The database of requests that name none. */
  database = 0
  changed: Bytes[] = []
  published: Bytes[] = []

  constructor(limits: Partial<ExecutionLimits> = {}) {
    const defaults = { valueBytes: 2 ** 20, scriptSteps: 1e7, scriptMemoryBytes: 2 ** 25 }
    this.limits = { appBytes: 2 ** 30, ...defaults, ...limits }
  }

  usedBytes = () => this.rows.bytes
  random = Math.random
  keyChanged = (_database: number, key: Bytes) => void this.changed.push(key)
  allKeysChanged = () => void this.changed.push('*')
  publish = (channel: Bytes, message: Bytes) => this.published.push(`${channel} ${message}`) * 0
  announce = this.publish

  atomically<T>(work: () => T): T {
    const published = this.published.length
    this.rows.undo = []
    try {
      return work()
    } catch (failure) {
      for (const [key, value] of this.rows.undo.toReversed()) this.rows.put(key, value)
      this.published.length = published
      throw failure
    }
  }

  /** The number of rows that the last request wrote. */
  get writtenRows(): number {
    return new Set(this.rows.undo.map(([key]) => key)).size
  }

  execute(request: Request, protocol: Protocol = 2): Outcome {
    return execute(this, { database: this.database, ...request }, protocol, sharedEngines)
  }

  send(request: Request, protocol: Protocol = 2): Value {
    const outcome = this.execute(request, protocol)
    const text = 'block' in outcome ? outcome.block.timeoutReply : outcome.reply
    const [value, end] = parseValue(text) ?? []
    if (value === undefined || end !== text.length) throw new Error(`a malformed reply: ${text}`)
    return value
  }

  /** Runs the words of `line` and then `more`. A status or error becomes `+text` or `-text`. */
  run(line: string, ...more: Args): Value {
    const value = this.send({ command: [...line.split(' '), ...more] })
    const isTagged = typeof value === 'object' && value !== null && !Array.isArray(value)
    return isTagged ? `${value.tag}${value.value}` : value
  }

  sweepAll(): void {
    while (sweep(this, 100));
  }
}
