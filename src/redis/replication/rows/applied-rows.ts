/**
 * Runs small reads on the rows that this node has applied, with the executor's own commands. A read
 * that would write or take long stops, and is left to the leader. That includes one that
 * meets an expired key, since only a committed deletion keeps the key from coming back.
 */

import { isDamageError } from '../../../store/damage/damage.ts'
import { type Bytes, copyOf } from '../../../store/redis/codec.ts'
import type { RedisDb } from '../../../store/redis/db.ts'
import type { RedisPosition } from '../../../store/redis/position.ts'
import { fitsArity, nameOf } from '../../command-table.ts'
import { sliceOf } from '../../commands/arguments.ts'
import { definitionOf, runCommand, withoutBlocking } from '../../commands/dispatch.ts'
import { AppData } from '../../data/app-data.ts'
import { hashed } from '../../data/encoding.ts'
import { headsPrefixOf, type Keyspace, liveStringIn } from '../../data/keyspace.ts'
import { totalsRow } from '../../data/totals.ts'
import { LongWork, leaveToExecutor, smallWork } from '../../data/work.ts'
import { encodeReply } from '../../reply.ts'
import type {
  Args,
  ExecutionContext,
  ExecutionLimits,
  KeyCounters,
  Protocol,
  Request,
  RowCursor,
  Rows,
} from '../../types.ts'
import { stagedRow } from '../long/staged.ts'
import { unservedRow } from '../unserved-waiters.ts'
import type { AppliedRanges } from './applied-ranges.ts'
import { keyIn, spaceKey } from './spaces.ts'

/** A listing reads a range of rows, unless its collection is small enough to lie in one row. */
export type ReadKind = 'lookup' | 'listing'

/** None of them shows the time, of which a node knows only an upper bound. */
const namesByKind: Record<ReadKind, string> = {
  lookup: `get mget strlen exists type expiretime pexpiretime hget hmget hexists hlen hstrlen llen
    sismember smismember scard zscore zmscore zcard`,
  listing: 'hgetall hkeys hvals smembers lindex lrange zrange zrevrange zrangebyscore zcount',
}
const kinds = new Map<string, ReadKind>()
for (const kind of ['lookup', 'listing'] as const) {
  for (const name of namesByKind[kind].split(/\s+/)) {
    kinds.set(name, kind).set(name.toUpperCase(), kind)
  }
}

/** These limits bound the time for which one call holds the event loop. */
const wordsMax = 1024
const wordBytesMax = 1024
const listingsMax = 32
const listedItemsMax = 256
const replyBytesMax = 512 * 1024

/** Returns undefined unless all requests are small reads. */
export function readKindOf(requests: readonly Request[]): ReadKind | undefined {
  let words = 0
  let listings = 0
  for (const request of requests) {
    if (!('command' in request)) return undefined
    const kind = kinds.get(request.command[0] ?? '')
    words += request.command.length
    if (kind === 'listing') listings += 1
    if (kind === undefined || words > wordsMax || listings > listingsMax) return undefined
    for (const word of request.command) if (word.length > wordBytesMax) return undefined
  }
  return listings > 0 ? 'listing' : 'lookup'
}

export interface AppliedRowsDeps {
  readonly db: RedisDb
  readonly ranges: AppliedRanges
  readonly limits: ExecutionLimits
}

/** One generation of an app's keys. */
export class AppliedRows implements Rows, ExecutionContext {
  readonly appId: string
  readonly generation: string
  readonly limits: ExecutionLimits
  /** The hits and misses that the leader has not been told of. */
  readonly counters: KeyCounters = { id: '', hits: 0, misses: 0, expired: 0, writes: 0 }
  readonly rows: Rows = this
  readonly work = smallWork
  nowMs = 0
  readonly put = leaveToExecutor
  readonly delete = leaveToExecutor
  readonly usedBytes = leaveToExecutor
  readonly random = leaveToExecutor
  readonly keyChanged = leaveToExecutor
  readonly allKeysChanged = leaveToExecutor
  readonly logTime = leaveToExecutor
  readonly announce = leaveToExecutor
  readonly publish = leaveToExecutor
  readonly atomically = leaveToExecutor
  readonly #db: RedisDb
  readonly #ranges: AppliedRanges
  /** Every read needs the next four, which hold at this position. */
  #position: RedisPosition | undefined
  /** Undefined while the app has no rows. */
  #prefix: Bytes | undefined
  /** By database, as far as they have been read. */
  #headsPrefixes: (Bytes | undefined)[] = []
  #totals: Bytes | undefined
  /** The rows show only a part of a long request's changes, or what is owed to waiters. */
  #isUnsettled = false

  constructor({ db, ranges, limits }: AppliedRowsDeps, appId: string, generation: string) {
    this.#db = db
    this.#ranges = ranges
    this.appId = appId
    this.generation = generation
    this.limits = limits
  }

  get(key: Bytes): Bytes | undefined {
    return key === totalsRow ? this.#totals : this.#read(key)
  }

  range(start: Bytes, end: Bytes, isReverse?: boolean, cut = 0): RowCursor {
    const prefix = this.#prefix ?? leaveToExecutor()
    return this.#ranges.range(prefix + start, prefix + end, isReverse, prefix.length + cut)
  }

  /** Returns the replies to the first requests, as far as this node can give them. */
  run(requests: readonly Request[], protocol: Protocol, leaderMs: number): Bytes[] {
    const replies: Bytes[] = []
    try {
      if (this.#position !== this.#db.position) this.#load()
      if (this.#isUnsettled) return replies
      this.nowMs = Math.max(leaderMs, this.#db.position.nowMs)
      let app: AppData | undefined
      let bytes = 0
      for (const request of requests) {
        const args = 'command' in request ? request.command : leaveToExecutor()
        const { database = 0 } = request
        let reply = this.#replyToPlainGet(args, database, protocol)
        if (reply === undefined) {
          app ??= new AppData(this, database)
          const keys = app.database(database)
          if (isLongListing(args, keys)) break
          reply = replyTo(args, keys, protocol)
        }
        replies.push(reply)
        bytes += reply.length
        if (bytes >= replyBytesMax) break
      }
    } catch (cause) {
      // The read has reported the damage, and the leader's row may be intact.
      if (!(cause instanceof LongWork) && !isDamageError(cause)) throw cause
    }
    return replies
  }

  /** Whether `run` would answer all the requests now. */
  canRun(requests: readonly Request[]): boolean {
    const { hits, misses } = this.counters
    const replies = this.run(requests, 2, 0)
    this.counters.hits = hits
    this.counters.misses = misses
    return replies.length === requests.length
  }

  /** A shortcut for the most common read: `GET` of a short string or a missing key. */
  #replyToPlainGet(args: Args, database: number, protocol: Protocol): Bytes | undefined {
    const prefix = this.#prefix
    if (prefix === undefined || args.length !== 2 || nameOf(args) !== 'get') return undefined
    this.#headsPrefixes[database] ??= copyOf(prefix + headsPrefixOf(this.#totals, database))
    const row = this.#db.get(this.#headsPrefixes[database] + hashed(args[1] ?? ''))
    const value = row === undefined ? null : liveStringIn(row, this.nowMs)
    if (value === undefined) return undefined
    if (value === null) this.counters.misses++
    else this.counters.hits++
    return encodeReply(value, protocol)
  }

  #read(key: Bytes): Bytes | undefined {
    return this.#prefix === undefined ? undefined : this.#db.get(this.#prefix + key)
  }

  #load(): void {
    const space = this.#db.get(spaceKey(this.appId, this.generation))
    this.#prefix = space === undefined ? undefined : keyIn(space, '')
    this.#totals = this.#read(totalsRow)
    this.#headsPrefixes = []
    this.#isUnsettled = (this.#read(stagedRow) ?? this.#read(unservedRow)) !== undefined
    this.#position = this.#db.position
  }
}

/** Recognises most long listings early. Any other stops when it has used up `smallWork`. */
function isLongListing(args: Args, keys: Keyspace): boolean {
  const head = kinds.get(args[0] ?? '') === 'listing' ? keys.find(args[1] ?? '') : undefined
  if (!head?.id || head.count <= listedItemsMax) return false
  if (args.length === 2) return true
  const isByRank = args.length <= 5 && /^(?:l|z|zrev)range$/.test(nameOf(args))
  return isByRank && sliceOf(Number(args[2]), Number(args[3]), head.count)[1] > listedItemsMax
}

/** Runs one command that is no script. */
export function replyTo(args: Args, keys: Keyspace, protocol: Protocol): Bytes {
  const definition = definitionOf(args[0] ?? '')
  if (definition?.run === undefined || !fitsArity(definition.arity, args.length)) leaveToExecutor()
  return encodeReply(withoutBlocking(runCommand(keys, definition.run, definition, args)), protocol)
}
