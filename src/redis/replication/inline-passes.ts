/**
 * Runs a pass of a few small writes on the event loop, because the way to the executor's thread and
 * back costs several times as much as they do. That is possible while the executor is idle and all
 * its entries are applied, since its rows are then the applied ones. The executor adopts the
 * results later, and before it runs anything else.
 */
import { isDamageError } from '../../store/damage/damage.ts'
import { type Bytes, field, Reader, uint } from '../../store/redis/codec.ts'
import type { RedisDb } from '../../store/redis/db.ts'
import { encodeEffect, encodeRedisEntry } from '../../store/redis/entry.ts'
import { nameOf } from '../command-table.ts'
import { AppData } from '../data/app-data.ts'
import { LongWork, leaveToExecutor, smallWork, type WorkLimits } from '../data/work.ts'
import type { ExecutionLimits, Protocol, Request, Rows } from '../types.ts'
import { type ContextPorts, RequestContext } from './context.ts'
import { type Batch, type Counts, encodeAnswer, readOperation } from './messages.ts'
import type { InlineChanges, StreamMessage } from './passes.ts'
import { replyTo } from './rows/applied-rows.ts'
import { type Apps, type Space, savedSpace, spaceKey } from './rows/spaces.ts'

/** None of them can give a blocked client an element, which it must get before any other. */
const commands = new Set(
  `set setex psetex setnx mset incr incrby decr decrby del unlink expire pexpire expireat pexpireat
   persist hset hmset hsetnx hincrby hdel sadd srem`.split(/\s+/),
)

/** More requests repay the way to the thread, which runs them while the event loop goes on. */
const requestsMax = 8
/** These limits bound the time for which a pass holds the event loop. */
const messageBytesMax = 4096
const work: WorkLimits = { ...smallWork, steps: 64, readBytes: 32 * 1024 }
/** Longer replies must count towards the pause of their stream, which the executor decides. */
const replyBytesMax = 128

const ports: ContextPorts = { random: leaveToExecutor, countSubscribers: leaveToExecutor }
const none: readonly never[] = []

export interface InlineDeps {
  readonly db: Pick<RedisDb, 'get' | 'position'>
  readonly apps: () => Apps
  readonly limits: ExecutionLimits
}

/** The changes of one pass, over the applied rows. */
class PassRows implements Rows {
  readonly mark = 0
  /** A request that throws runs again in the executor, which also reports a bug. */
  readonly undo = leaveToExecutor
  readonly range = leaveToExecutor
  readonly #db: InlineDeps['db']
  readonly #changes = new Map<Bytes, Bytes | null>()
  #readBytes = 0

  constructor(db: InlineDeps['db']) {
    this.#db = db
  }

  get(key: Bytes): Bytes | undefined {
    const changed = this.#changes.get(key)
    if (changed !== undefined) return changed ?? undefined
    const value = this.#db.get(key)
    // A write reads the old row for its size, which the limits of a request do not count.
    this.#readBytes += value?.length ?? 0
    return this.#readBytes > work.readBytes ? leaveToExecutor() : value
  }

  put(key: Bytes, value: Bytes): void {
    this.#changes.set(key, value)
  }

  delete(key: Bytes): void {
    this.#changes.set(key, null)
  }

  effects(): Bytes {
    let effects = ''
    this.#changes.forEach((value, key) => {
      effects += encodeEffect(key, value ?? undefined)
    })
    return effects
  }
}

interface StreamBatch {
  readonly stream: number
  readonly batch: Batch
}

interface PassApp {
  readonly appId: string
  readonly space: Space
  changedKeys: Bytes
}

/** A pass changes nothing outside itself, so that it can be dropped at any point. */
class Pass {
  readonly apps: PassApp[] = []
  readonly parcels: [stream: number, answers: Bytes][] = []
  readonly #deps: InlineDeps
  readonly #rows: PassRows
  readonly #nowMs: number

  constructor(deps: InlineDeps, nowMs: number) {
    this.#deps = deps
    this.#rows = new PassRows(deps.db)
    this.#nowMs = nowMs
  }

  /** Returns the effects, or none if the executor must run the batches. */
  run(batches: readonly StreamBatch[]): Bytes {
    try {
      for (const { stream, batch } of batches) this.#runBatch(stream, batch)
    } catch (cause) {
      if (cause instanceof LongWork || isDamageError(cause)) return ''
      throw cause
    }
    for (const { space } of this.apps) if (space.bytes !== space.savedBytes) space.save()
    return this.#rows.effects()
  }

  #runBatch(stream: number, { id, appId, requests, protocol }: Batch): void {
    const app = this.#appOf(appId)
    const { limits } = this.#deps
    const context = new RequestContext(
      { appId, rows: app.space, nowMs: this.#nowMs, limits, work },
      this.#rows,
      ports,
    )
    const replies = context.atomically(() =>
      requests.map(one => runRequest(context, one, protocol)),
    )
    for (const key of context.changedKeys) {
      app.changedKeys += typeof key === 'string' ? field(key) : leaveToExecutor()
    }
    const answer = encodeAnswer({ id, isWatching: false, replies, publications: none, retry: none })
    const last = this.parcels.at(-1)
    if (last?.[0] === stream) last[1] += answer
    else this.parcels.push([stream, answer])
  }

  #appOf(appId: string): PassApp {
    for (const app of this.apps) if (app.appId === appId) return app
    const key = spaceKey(appId, this.#deps.apps().get(appId) ?? leaveToExecutor())
    // Only the executor gives a new space its number.
    const space = savedSpace(this.#rows, key, this.#deps.db.get(key) ?? leaveToExecutor())
    const app = { appId, space, changedKeys: '' }
    this.apps.push(app)
    return app
  }
}

function runRequest(context: RequestContext, request: Request, protocol: Protocol): Bytes {
  const app = new AppData(context, request.database)
  if (!('command' in request) || app.isFull()) leaveToExecutor()
  const reply = replyTo(request.command, app.selected, protocol)
  // The blocked readers of its groups must get their error now.
  if (app.selected.hasDroppedStream) leaveToExecutor()
  if (context.events !== '') leaveToExecutor()
  app.finish()
  return reply.length > replyBytesMax ? leaveToExecutor() : reply
}

export class InlinePasses {
  readonly #deps: InlineDeps
  #changes: InlineChanges | undefined

  constructor(deps: InlineDeps) {
    this.#deps = deps
  }

  /** The size of the effects that the executor has yet to adopt. */
  get bytes(): number {
    return this.#changes?.effects.length ?? 0
  }

  takeChanges(): InlineChanges | undefined {
    const changes = this.#changes
    this.#changes = undefined
    return changes
  }

  /** Returns the entry with all effects and answers, or undefined if the executor is needed. */
  run(messages: readonly StreamMessage[], nowMs: number): Bytes | undefined {
    const input = readSmallWrites(messages)
    if (input === undefined) return undefined
    const pass = new Pass(this.#deps, nowMs)
    const effects = pass.run(input.batches)
    if (effects === '') return undefined
    const { epoch } = this.#deps.db.position
    const sequence = this.#deps.db.position.sequence + 1
    this.#changes ??= { sequence, nowMs, effects: '', apps: new Map(), counts: [], batches: '' }
    const changes = this.#changes
    changes.sequence = sequence
    changes.nowMs = nowMs
    changes.effects += effects
    for (const app of pass.apps) addApp(changes, app)
    for (const counts of input.counts) changes.counts.push(counts)
    for (const { stream, batch } of input.batches) {
      changes.batches += uint(stream) + uint(batch.session) + uint(batch.id)
    }
    const { parcels } = pass
    const isDeletion = false
    return encodeRedisEntry({ type: 'pass', epoch, sequence, nowMs, isDeletion, effects, parcels })
  }
}

function addApp({ apps }: InlineChanges, { appId, space, changedKeys }: PassApp): void {
  const before = apps.get(appId)
  apps.set(appId, {
    bytes: space.bytes,
    writes: (before?.writes ?? 0) + space.counters.writes,
    expired: (before?.expired ?? 0) + space.counters.expired,
    changedKeys: (before?.changedKeys ?? '') + changedKeys,
  })
}

/** Returns undefined if the messages hold anything but small writes and the counts of reads. */
function readSmallWrites(
  messages: readonly StreamMessage[],
): { batches: StreamBatch[]; counts: Counts[] } | undefined {
  const batches: StreamBatch[] = []
  const counts: Counts[] = []
  let bytes = 0
  let requests = 0
  for (const { stream, operations } of messages) {
    bytes += operations.length
    if (bytes > messageBytesMax) return undefined
    for (const reader = new Reader(operations); reader.hasMore;) {
      const operation = readOperation(reader)
      if (operation.type === 'counts') counts.push(operation)
      else if (operation.type === 'batch' && mayRunInline(operation)) {
        requests += operation.requests.length
        if (requests > requestsMax) return undefined
        batches.push({ stream, batch: operation })
      } else return undefined
    }
  }
  return { batches, counts }
}

/** Only the executor knows a session's watch, and whether its earlier batch has run. */
function mayRunInline({ link, wasWatching, requests }: Batch): boolean {
  return link?.previous === 0 && !wasWatching && requests.every(isSmallWrite)
}

function isSmallWrite(request: Request): boolean {
  return 'command' in request && commands.has(nameOf(request.command))
}
