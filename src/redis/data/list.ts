import type { Bytes } from '../../store/redis/codec.ts'
import type { EventName } from '../events.ts'
import { countPacked, pack, readUint, uint56, unpack } from './encoding.ts'
import type { Head, Keyspace } from './keyspace.ts'
import type { OrderedRows } from './ordered-rows.ts'
import type { Window } from './store.ts'

export interface Chunk {
  readonly position: number
  /** From left to right. */
  readonly items: Bytes[]
}

/** A push rewrites a chunk, so chunks are small. */
export const mostChunkItems = 32
const mostBytes = 1024
/** What an item takes in memory beside its bytes. */
const itemOverhead = 32
const firstPosition = 2 ** 52
/** The room between new chunks, for the halves of those that split. */
const stride = 256

function bytesOf(items: readonly Bytes[]): number {
  return items.reduce((sum, item) => sum + item.length, 0)
}

function isOverfull(items: readonly Bytes[]): boolean {
  if (items.length <= 1) return false
  return items.length > mostChunkItems || bytesOf(items) > mostBytes
}

/** A list in chunks. The head has the outermost positions, so the ends need no search. */
export class List {
  private readonly db: Keyspace
  private readonly head: Head
  private left = firstPosition
  private right = firstPosition

  constructor(db: Keyspace, head: Head) {
    this.db = db
    this.head = head
    if (head.data === '') return
    this.left = readUint(head.data, 0, 7)
    this.right = readUint(head.data, 7, 7)
  }

  get size(): number {
    return this.head.count
  }

  private get rows(): OrderedRows {
    return this.db.orderedRowsOf(this.head)
  }

  private read(position: number): Chunk {
    return { position, items: unpack(this.rows.get(uint56(position)) ?? '') }
  }

  private write({ position, items }: Chunk): void {
    if (items.length === 0) this.rows.delete(uint56(position))
    else this.rows.put(uint56(position), pack(items))
    this.left = Math.min(this.left, position)
    this.right = Math.max(this.right, position)
  }

  /** The chunks from one end. Only the outermost may be empty. */
  *chunks(isFromRight: boolean): Generator<Chunk> {
    for (const [position, packed] of this.packedChunks(isFromRight))
      yield { position, items: this.unpack(packed) }
  }

  private *packedChunks(isFromRight: boolean): Generator<[position: number, packed: Bytes]> {
    if (this.size === 0) return
    const { rows } = this
    const first = isFromRight ? this.right : this.left
    yield [first, rows.get(uint56(first)) ?? '']
    const start = uint56(this.left + (isFromRight ? 0 : 1))
    const end = uint56(this.right + (isFromRight ? 0 : 1))
    for (const row of rows.range(start, end, isFromRight)) yield [readUint(row[0], 0, 7), row[1]]
  }

  private unpack(packed: Bytes): Bytes[] {
    const items = unpack(packed)
    this.db.store.charge(items.length / 8, items.length * itemOverhead)
    return items
  }

  slice({ isReverse, offset, count }: Window): Bytes[] {
    const found: Bytes[] = []
    if (count <= 0) return found
    let at = offset
    for (const chunk of this.packedChunks(isReverse)) {
      const length = at > 0 ? countPacked(chunk[1]) : Infinity
      if (at >= length) {
        this.db.store.release(chunk[1].length)
        at -= length
        continue
      }
      const items = this.unpack(chunk[1])
      if (isReverse) items.reverse()
      while (at < items.length && found.length < count) found.push(items[at++] as Bytes)
      if (found.length === count) break
      at = 0
    }
    return found
  }

  push(values: readonly Bytes[], isRight: boolean): void {
    const position = isRight ? this.right : this.left
    let chunk = this.size === 0 ? { position, items: [] } : this.read(position)
    let isChanged = false
    for (const value of values) {
      const items = isRight ? [...chunk.items, value] : [value, ...chunk.items]
      if (isOverfull(items)) {
        if (isChanged) this.write(chunk)
        chunk = { position: chunk.position + (isRight ? stride : -stride), items: [value] }
      } else chunk = { position: chunk.position, items }
      isChanged = true
    }
    this.write(chunk)
    this.head.count += values.length
  }

  pop(count: number, isRight: boolean): Bytes[] {
    const popped: Bytes[] = []
    const changed: Chunk[] = []
    const wanted = Math.min(count, this.size)
    if (wanted <= 0) return popped
    for (const chunk of this.chunks(isRight)) {
      const { items } = chunk
      while (items.length > 0 && popped.length < wanted) {
        popped.push((isRight ? items.pop() : items.shift()) as Bytes)
      }
      changed.push(chunk)
      if (popped.length === wanted) break
    }
    this.shorten(changed, wanted, isRight)
    return popped
  }

  /** Like `pop`, but it does not keep the items in memory. Some must remain. */
  drop(count: number, isRight: boolean): void {
    if (count <= 0) return
    if (count > this.db.context.work.removedMembers) {
      const [{ position, items }, at] = this.locate(isRight ? -count : count - 1) as [Chunk, number]
      const kept = isRight ? items.slice(0, at) : items.slice(at + 1)
      return this.shorten([{ position, items: kept }], count, isRight)
    }
    const changed: Chunk[] = []
    let left = count
    for (const chunk of this.chunks(isRight)) {
      const { position, items } = chunk
      this.release(items)
      changed.push({ position, items: isRight ? items.slice(0, -left) : items.slice(left) })
      left -= items.length
      if (left <= 0) break
    }
    this.shorten(changed, count, isRight)
  }

  /** Reports items that were read and are not kept. */
  release(items: readonly Bytes[]): void {
    this.db.store.release(bytesOf(items) + items.length * itemOverhead)
  }

  /** The last of `changed` becomes the outermost chunk. A large removal needs no other. */
  private shorten(changed: readonly Chunk[], count: number, isRight: boolean): void {
    const reached = (changed.at(-1) as Chunk).position
    if (count > this.db.context.work.removedMembers) {
      const [start, end] = isRight ? [reached + 1, this.right + 1] : [this.left, reached]
      if (start < end) this.rows.remove({ start: uint56(start), end: uint56(end) })
      this.update(changed.slice(-1), -count)
    } else this.update(changed, -count)
    if (isRight) this.right = reached
    else this.left = reached
  }

  /** Writes chunks whose items were changed. Only a removal may change several. */
  update(chunks: readonly Chunk[], addedItems: number): void {
    this.head.count += addedItems
    for (const chunk of chunks) {
      let { position, items } = chunk
      // A half can stay overfull. A removal must not split it, since it relies on the positions.
      if (addedItems >= 0 && isOverfull(items)) {
        this.write({ position, items: items.splice(0, items.length >> 1) })
        // The second half takes the next position, and moves what is there on, up to a gap.
        for (
          let next = this.read(++position);
          next.items.length > 0;
          next = this.read(++position)
        ) {
          this.write({ position, items })
          items = next.items
        }
      }
      this.write({ position, items })
    }
  }

  /** The chunk with the item at `index`, found from the nearer end, and the item's index in it. */
  locate(index: number): [Chunk, number] | undefined {
    const fromLeft = index < 0 ? index + this.size : index
    if (fromLeft < 0 || fromLeft >= this.size) return undefined
    const isFromRight = fromLeft > this.size / 2
    let left = isFromRight ? this.size - 1 - fromLeft : fromLeft
    for (const chunk of this.chunks(isFromRight)) {
      const { length } = chunk.items
      if (left < length) return [chunk, isFromRight ? length - 1 - left : left]
      this.release(chunk.items)
      left -= length
    }
    return undefined
  }

  *items(isFromRight: boolean): Generator<Bytes> {
    for (const { items } of this.chunks(isFromRight)) yield* isFromRight ? items.reverse() : items
  }

  /** Whole chunks with at least `count` items. The cursor is a position, or 0 at both ends. */
  scan(cursor: number, count: number): { cursor: number; items: Bytes[] } {
    const items: Bytes[] = []
    if (this.size === 0 || cursor > this.right) return { cursor: 0, items }
    for (const [key, value] of this.rows.range(uint56(cursor))) {
      if (items.length >= count) return { cursor: readUint(key, 0, 7), items }
      const more = unpack(value)
      this.db.store.charge(more.length / 8)
      items.push(...more)
    }
    return { cursor: 0, items }
  }

  save(event?: EventName): void {
    this.head.data = uint56(this.left) + uint56(this.right)
    this.db.save(this.head, event)
  }
}
