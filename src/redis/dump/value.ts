/** The whole value of a key, apart from any storage. */
import type { Bytes } from '../../store/redis/codec.ts'
import type { KeyType } from '../data/keyspace.ts'
import type { Consumer, Group, Pending, StreamEntry, StreamId } from '../data/stream.ts'

export type Value = PlainValue | StreamValue

export interface PlainValue {
  readonly type: Exclude<KeyType, 'stream'>
  /** A hash has names and values in turn, and a sorted set members and the texts of scores. */
  readonly items: readonly Bytes[]
}

export interface StreamValue {
  readonly type: 'stream'
  readonly entries: readonly StreamEntry[]
  readonly lastId: StreamId
  readonly largestDeletedId: StreamId
  readonly entriesAdded: number
  readonly groups: readonly GroupValue[]
}

export interface GroupValue extends Pick<Group, 'name' | 'lastId' | 'entriesRead'> {
  readonly consumers: readonly Consumer[]
  readonly pending: readonly Pending[]
}
