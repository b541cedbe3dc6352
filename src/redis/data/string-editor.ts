import type { Bytes } from '../../store/redis/codec.ts'
import type { EventName } from '../events.ts'
import { uint32 } from './encoding.ts'
import { type Head, isPaged, type Keyspace, longestInlineString } from './keyspace.ts'
import { pageBytes, pagedMark } from './pages.ts'

const emptyPage = '\0'.repeat(pageBytes)

/** Reads and changes parts of a string, which may not exist yet. Bytes beyond its end are zero. */
export class StringEditor {
  private readonly db: Keyspace
  private readonly head: Head
  /** The stored value, unless that lies in pages. */
  private readonly whole: Bytes | undefined
  private readonly changedPages = new Map<number, Bytes>()
  private size: number

  constructor(db: Keyspace, head: Head) {
    this.db = db
    this.head = head
    this.whole = isPaged(head) ? undefined : db.readStringOnce(head)
    this.size = head.count
  }

  get length(): number {
    return this.size
  }

  get isChanged(): boolean {
    return this.changedPages.size > 0 || this.size > this.head.count
  }

  private rowOf(number: number): Bytes {
    return this.db.membersOf(this.head) + uint32(number)
  }

  /** The returned page may lack zeros at its end. */
  private page(number: number): Bytes {
    return (
      this.changedPages.get(number) ??
      this.whole?.slice(number * pageBytes, (number + 1) * pageBytes) ??
      this.db.store.get(this.rowOf(number)) ??
      ''
    )
  }

  read(offset: number, length: number): Bytes {
    let bytes = ''
    while (bytes.length < length) {
      const at = offset + bytes.length
      const start = at % pageBytes
      const count = Math.min(length - bytes.length, pageBytes - start)
      const page = this.page(Math.floor(at / pageBytes))
      bytes += page.slice(start, start + count).padEnd(count, '\0')
    }
    return bytes
  }

  /** Makes the string at least this long. */
  extend(length: number): void {
    this.db.checkValueSize(length)
    this.size = Math.max(this.size, length)
  }

  write(offset: number, bytes: Bytes): void {
    this.extend(offset + bytes.length)
    for (let done = 0; done < bytes.length;) {
      const number = Math.floor((offset + done) / pageBytes)
      const start = (offset + done) % pageBytes
      const part = bytes.slice(done, done + pageBytes - start)
      const old = this.page(number).padEnd(start + part.length, '\0')
      if (!old.startsWith(part, start)) {
        this.changedPages.set(number, old.slice(0, start) + part + old.slice(start + part.length))
      }
      done += part.length
    }
  }

  /** Must follow changes, and ends the use of the editor. */
  save(event?: EventName): void {
    this.store()
    if (event !== undefined) this.db.notify(event, this.head.key)
  }

  private store(): void {
    const { db, head, size } = this
    if (this.whole !== undefined) {
      if (size <= longestInlineString) return db.writeString(head.key, this.read(0, size))
      this.moveToPages()
    }
    for (const [number, page] of this.changedPages) {
      if (emptyPage.startsWith(page)) db.store.delete(this.rowOf(number))
      else db.store.put(this.rowOf(number), page)
    }
    head.count = size
    db.save(head)
  }

  private moveToPages(): void {
    const { db, head } = this
    for (let number = 0; number * pageBytes < head.count; number++) {
      this.changedPages.set(number, this.page(number))
    }
    db.overwrite(head.key, 'string')
    head.id = db.app.newId()
    head.data = pagedMark
  }
}

export function editString(db: Keyspace, key: Bytes): StringEditor {
  return new StringEditor(db, db.open(key, 'string'))
}
