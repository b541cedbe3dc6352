import type { Bytes } from '../../store/redis/codec.ts'
import type { EventName } from '../events.ts'
import { hashed, isLong, pack, Reader, sized, unpack } from './encoding.ts'
import type { Head, Keyspace } from './keyspace.ts'
import type { Row } from './store.ts'

export type Entry = readonly [name: Bytes, value: Bytes]

const mostInlineBytes = 4096

function entryOf([key, value]: Row): Entry {
  const reader = new Reader(value)
  return [reader.sized() || key.slice(4), reader.rest()]
}

export function rowValueOf(name: Bytes, value: Bytes): Bytes {
  return sized(isLong(name) ? name : '') + value
}

/**
 * Names with values: a hash, a set, or the scores of a sorted set. A small one lies in its head, in
 * the order of insertion. A large one has a row for each name, and never moves back.
 */
export class Dictionary {
  protected readonly db: Keyspace
  protected readonly head: Head
  protected readonly mostInlineEntries: number = 128
  /** Names and values in turn, while they lie in the head. */
  protected inline: Bytes[] | undefined

  constructor(db: Keyspace, head: Head) {
    this.db = db
    this.head = head
    if (head.id !== 0) return
    head.items ??= unpack(head.data)
    this.inline = head.items
  }

  get size(): number {
    return this.head.count
  }

  private get prefix(): Bytes {
    return `${this.db.membersOf(this.head)}n`
  }

  private positionOf(inline: Bytes[], name: Bytes): number {
    for (let at = 0; at < inline.length; at += 2) if (inline[at] === name) return at
    return -2
  }

  get(name: Bytes): Bytes | undefined {
    if (this.inline) {
      const at = this.positionOf(this.inline, name)
      const value = at < 0 ? undefined : this.inline[at + 1]
      this.db.store.charge(0.25, value?.length)
      return value
    }
    const value = this.readRow(name)
    return value === undefined || this.isHidden(name, value) ? undefined : value
  }

  protected readRow(name: Bytes): Bytes | undefined {
    const value = this.db.store.get(this.prefix + hashed(name))
    return value === undefined ? undefined : entryOf(['', value])[1]
  }

  /** Whether the row of a name belongs to a removed member, and awaits the sweep. */
  protected isHidden(_name: Bytes, _value: Bytes): boolean {
    return false
  }

  /** Returns whether the name is new. */
  set(name: Bytes, value: Bytes): boolean {
    const old = this.get(name)
    if (old === undefined) this.head.count++
    if (!this.inline) {
      if (old !== value) this.putRow(name, value, old)
    } else if (old === undefined) this.inline.push(name, value)
    else this.inline[this.positionOf(this.inline, name) + 1] = value
    if (this.size > this.mostInlineEntries) this.moveToRows()
    return old === undefined
  }

  delete(name: Bytes): boolean {
    const old = this.get(name)
    if (old === undefined) return false
    if (this.inline) this.inline.splice(this.positionOf(this.inline, name), 2)
    else this.deleteRow(name, old)
    this.head.count--
    return true
  }

  protected putRow(name: Bytes, value: Bytes, _old?: Bytes): void {
    this.db.store.put(this.prefix + hashed(name), rowValueOf(name, value))
  }

  protected deleteRow(name: Bytes, _old: Bytes): void {
    this.db.store.delete(this.prefix + hashed(name))
  }

  private moveToRows(): void {
    if (!this.inline) return
    for (const [name, value] of this.entries()) this.putRow(name, value)
    this.inline = undefined
  }

  /** Must follow changes. */
  save(event?: EventName): void {
    this.head.data = this.inline ? pack(this.inline) : ''
    if (this.head.data.length > mostInlineBytes) {
      this.moveToRows()
      this.head.data = ''
    }
    this.db.save(this.head, event)
  }

  *entries(): Generator<Entry> {
    const { inline } = this
    if (!inline) for (const row of this.db.store.range(this.prefix)) yield entryOf(row)
    else {
      this.db.store.charge(this.size / 4, this.head.data.length)
      for (let at = 0; at < inline.length; at += 2) yield [inline[at] ?? '', inline[at + 1] ?? '']
    }
  }

  names(): Bytes[] {
    return Array.from(this.entries(), ([name]) => name)
  }

  scan(cursor: number, count: number): { cursor: number; entries: Entry[] } {
    if (this.inline) return { cursor: 0, entries: [...this.entries()] }
    const page = this.db.store.page(this.prefix, cursor, count)
    const entries = page.rows.map(entryOf).filter(entry => !this.isHidden(...entry))
    return { cursor: page.cursor, entries }
  }

  /** `count` different entries by chance, or `-count` that may repeat. */
  sample(count: number): Entry[] {
    const { context, store } = this.db
    const wanted = Math.abs(count)
    if (this.size === 0 || count >= this.size) return [...this.entries()]
    store.charge(wanted)
    // A pick steps over hidden rows, which can be nearly all of them.
    const rowsPerPick = this.head.hidden.length > 0 ? 1000 : 8
    const all = this.inline || wanted * rowsPerPick > this.size ? [...this.entries()] : undefined
    const picked: Entry[] = []
    const seen = new Set<Bytes>()
    while (picked.length < wanted) {
      const entry = all ? this.draw(all, count > 0) : this.pick(context.random())
      store.charge(0, entry[0].length + entry[1].length)
      if (count < 0 || !seen.has(entry[0])) picked.push(entry)
      seen.add(entry[0])
    }
    return picked
  }

  private draw(entries: Entry[], isRemoved: boolean): Entry {
    const at = Math.floor(this.db.context.random() * entries.length)
    const entry = entries[at] as Entry
    if (isRemoved) {
      entries[at] = entries.at(-1) as Entry
      entries.pop()
    }
    return entry
  }

  private pick(chance: number): Entry {
    const isMember = (row: Row) => !this.isHidden(...entryOf(row))
    return entryOf(this.db.store.pick(this.prefix, chance, isMember) as Row)
  }
}
