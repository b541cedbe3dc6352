/**
 * Simulates Redis clients on all nodes. Checks that counters, pops and WATCH are linearizable, that
 * time and expiry never go back, and that a client is disconnected only where that is unavoidable.
 */
import type { SessionState } from '../../src/redis/replication/calls.ts'
import type { CallDone, Request } from '../../src/redis/types.ts'
import type { Bytes } from '../../src/store/redis/codec.ts'
import { forEachEffect } from '../../src/store/redis/entry.ts'
import type { Cluster } from './cluster.ts'
import { noFaults } from './net.ts'
import type { SimNode } from './node.ts'
import type { Prng } from './prng.ts'
import { redisApp, type SimRedis } from './redis.ts'
import { checkRedisHistory, type RedisInput, type RedisOperation } from './redis-history.ts'

const clientCount = 5
const strandedRate = 0.05
/** A node gives up after 10 s by its own clock, which may be fast. */
const giveUpMsMin = 7000
/** Errors after which a command is known to have had no effect. */
const refusal = /^-(CLUSTERDOWN|OOM|EXECABORT.*OOM|ERR the command stopped the executor)/

/** Yields requests, and receives their replies; undefined if the connection was closed. */
type Script = Generator<Request[], void, Bytes[] | undefined>

type Step = readonly [RedisInput, Request]

interface Connection {
  readonly redis: SimRedis
  readonly session: SessionState
}

function command(...args: (string | number)[]): Request {
  return { command: args.map(String) }
}

/** The numbers and strings in a reply, in order. */
function valuesOf(reply: Bytes): string[] {
  return reply.split('\r\n').flatMap(line => (/^[*$]|^$/.test(line) ? [] : line.replace(/^:/, '')))
}

export class RedisLoad {
  isOver = false
  readonly #cluster: Cluster
  readonly #prng: Prng
  readonly #history: RedisOperation[] = []
  /** Keys that were set once, with a deadline, and whether a client has seen them expired. */
  readonly #expiring: { readonly key: string; isExpired: boolean }[] = []
  /** The time that each transaction saw, by the value that it gave a counter. */
  readonly #times: [order: number, timeUs: number][] = []
  #running = 0
  #quietUntilMs = 0
  #count = 0

  constructor(cluster: Cluster) {
    this.#cluster = cluster
    this.#prng = cluster.world.prng.fork()
    for (let count = 0; count < clientCount; count++) this.#think()
    cluster.world.after(this.#prng.real() * cluster.options.faultsMs, () => this.#strandLeader())
  }

  /**
   * Cuts off the leader and slows its clock, so that it still leads when its successor has written.
   * Other clients wait meanwhile, since a pending write would hold back the stale read anyway.
   * In a larger cluster the reader is another node, which is cut off together with the leader.
   */
  #strandLeader(): void {
    const { world, net, leader, up, electionMs } = this.#cluster
    const others = up.filter(node => node !== leader)
    const reader = others.length > 2 ? others.at(-1) : leader
    const [stale, fresh] = [reader?.redis, others[0]?.redis]
    if (leader === undefined || stale === undefined || fresh === undefined) return
    this.#quietUntilMs = world.nowMs + 10 * electionMs
    world.after(2 * electionMs, () => {
      if (net.options === noFaults) return
      world.count('fault: leader stranded')
      const stranded = up.filter(node => node === leader || node === reader)
      for (const node of stranded) {
        node.clock.rate = strandedRate
        for (const { id } of up.filter(other => !stranded.includes(other))) {
          net.cut(id, node.id)
          net.cut(node.id, id)
        }
      }
      const once = (kind: 'incr' | 'get') => this.#once([{ kind, key: 'n' }, command(kind, 'n')])
      this.#run(fresh, once('incr'), () => this.#run(stale, once('get'), () => undefined))
      world.after(8 * electionMs, () => {
        for (const { clock } of stranded) clock.rate = 1
        net.repair()
      })
    })
  }

  /** A write or retry that began on a stranded node's slow clock may end this late. */
  get lateTimerMs(): number {
    const { disk, limits } = this.#cluster.options
    return (disk.slowMaxMs + (limits.retryMs ?? 0)) / strandedRate
  }

  get obstacle(): string | undefined {
    return this.#running === 0 ? undefined : `${this.#running} Redis clients without an answer`
  }

  #think(): void {
    const { world, options, electionMs } = this.#cluster
    // A follower that accepts one entry at a time must keep up.
    world.after(this.#prng.exponential(Math.max(options.load.thinkMs, electionMs / 3)), () => {
      if (this.isOver) return
      const redis = this.#prng.pick([undefined, ...this.#cluster.up])?.redis
      if (redis?.replica === undefined || world.nowMs < this.#quietUntilMs) return this.#think()
      const scripts = [
        () => this.#pipeline(),
        () => this.#pipeline(),
        () => this.#swap(),
        () => this.#ownCounter(),
        () => this.#sharedCounter(),
        () => this.#expire(),
        () => this.#watchDeadline(),
        () => this.#transaction(redis),
      ]
      this.#run(redis, (this.#prng.pick(scripts) ?? (() => this.#swap()))(), () => this.#think())
    })
  }

  #run(redis: SimRedis, script: Script, done: () => void): void {
    const session = redis.replica?.sessions.open(redisApp)
    if (session === undefined) return done()
    this.#running += 1
    const step = (replies: Bytes[] | undefined, isFirst = false) => {
      const { value } = script.next(replies)
      if (value !== undefined && (isFirst || replies !== undefined)) {
        return this.#send({ redis, session }, value, step)
      }
      redis.process.dispatch(() => redis.replica?.sessions.leave(session))
      this.#running -= 1
      done()
    }
    step(undefined, true)
  }

  #send({ redis, session }: Connection, requests: Request[], done: (replies?: Bytes[]) => void) {
    const { world, electionMs } = this.#cluster
    const { process, installs } = redis
    const sentMs = world.nowMs
    let isDone = false
    const finish = (replies?: Bytes[]) => {
      isDone = true
      const error = replies?.find(reply => reply.startsWith('-') && !refusal.test(reply))
      if (error !== undefined) world.fail(`a Redis client got ${error}`)
      const isExcused =
        process.isOver || redis.installs > installs || world.nowMs - sentMs > giveUpMsMin
      if (replies === undefined && !isExcused) world.fail('a Redis connection was closed')
      world.count(`redis: ${replies === undefined ? 'outcome unknown' : 'answered'}`)
      world.after(0, () => done(replies))
    }
    const watch = () => {
      if (isDone) return
      if (process.isOver) finish()
      else world.after(electionMs, watch)
    }
    world.after(electionMs, watch)
    this.#sendInParts({ redis, session }, requests, finish)
  }

  /** Like an app that shares a connection, it does not wait for replies before it sends more. */
  #sendInParts({ redis, session }: Connection, requests: Request[], done: CallDone): void {
    const { world } = this.#cluster
    const gapMs = this.#prng.pick([0.05, 1, 10])
    const unsent = [...requests]
    const replies: Bytes[] = []
    let isClosed = false
    const receive: CallDone = part => {
      if (isClosed) return
      isClosed = part === undefined
      if (part === undefined) done(undefined)
      else if (replies.push(...part) === requests.length) done(replies)
    }
    const sendNext = () => {
      if (isClosed) return
      if (session.calls.length > 0) world.count('redis: call behind another')
      const part = unsent.splice(0, this.#prng.between(1, 3))
      const ready = redis.replica?.sessions.readAtOnce(session, part, 2) ?? []
      if (ready.length > 0) {
        world.count('redis: read at once')
        unsent.unshift(...part.slice(ready.length))
        receive(ready)
      } else redis.replica?.sessions.execute(session, part, 2, receive)
      if (unsent.length > 0) redis.process.after(this.#prng.exponential(gapMs), sendNext)
    }
    redis.process.dispatch(sendNext)
  }

  /** Sends the requests at once, and records them. Returns the last value of each reply. */
  *#record(steps: readonly Step[]) {
    const { world } = this.#cluster
    const invokedAt = world.moment()
    const replies: Bytes[] | undefined = yield steps.map(([, request]) => request)
    const returnedAt = world.moment()
    return steps.map(([input], at) => {
      const reply = replies?.[at]
      if (reply !== undefined && refusal.test(reply)) return undefined
      const value = reply === undefined ? undefined : (valuesOf(reply).at(-1) ?? null)
      if (input.kind === 'swap') world.count(`redis: EXEC ${value === null ? 'aborted' : 'ran'}`)
      if (input.kind === 'swap' && value === null) return undefined
      const output = input.kind === 'pop' || value === undefined ? value : Number(value)
      this.#history.push({ input, output, invokedAt, returnedAt })
      return output
    })
  }

  *#once(step: Step): Script {
    yield* this.#record([step])
  }

  *#pipeline(): Script {
    const step = (): Step => {
      const element = `e${++this.#count}`
      const timeout = ((1 + this.#prng.below(3 * this.#cluster.electionMs)) / 1000).toFixed(3)
      return this.#prng.pick<Step>([
        [{ kind: 'incr', key: 'n' }, command('INCR', 'n')],
        [{ kind: 'get', key: 'n' }, command('GET', 'n')],
        [{ kind: 'get', key: 'n' }, command('GET', 'n')],
        [{ kind: 'push', key: 'l', element }, command('RPUSH', 'l', element)],
        [{ kind: 'pop', key: 'l' }, command('LPOP', 'l')],
        [{ kind: 'pop', key: 'l' }, command('BLPOP', 'l', timeout)],
      ])
    }
    yield* this.#record(Array.from({ length: this.#prng.pick([1, 1, 3]) }, step))
  }

  /** No other client uses the key, so the order of the commands decides every reply. */
  *#ownCounter(): Script {
    const key = `c${++this.#count}`
    const names = Array.from({ length: 6 }, () => this.#prng.pick(['GET', 'GET', 'INCR']))
    const replies = yield names.map(name => command(name, key))
    let expected = 0
    for (const [at, reply] of replies?.entries() ?? []) {
      if (refusal.test(reply)) continue
      if (names[at] === 'INCR') expected += 1
      if (Number(valuesOf(reply)[0] ?? 0) === expected) continue
      this.#cluster.world.fail(`${names} ran out of order: ${JSON.stringify(replies)}`)
    }
  }

  /** A connection never sees a counter go back, whichever node answers each read. */
  *#sharedCounter(): Script {
    const replies = yield Array.from({ length: 8 }, () => command('GET', 'order'))
    const answered = replies?.filter(reply => !refusal.test(reply)) ?? []
    const counts = answered.map(reply => Number(valuesOf(reply)[0] ?? 0))
    if (counts.every((count, at) => count >= (counts[at - 1] ?? 0))) return
    this.#cluster.world.fail(`a connection saw a counter go back: ${counts}`)
  }

  *#swap(): Script {
    const replies = yield [command('WATCH', 'n'), command('GET', 'n')]
    if (replies === undefined || replies.some(reply => refusal.test(reply))) return
    const read = Number(valuesOf(replies[1] ?? '')[0] ?? 0)
    const transaction = [
      ['SET', 'n', `${read + 1}`],
      ['GET', 'n'],
    ]
    yield* this.#record([[{ kind: 'swap', key: 'n', read }, { transaction }]])
  }

  *#expire(): Script {
    const { world, electionMs } = this.#cluster
    const key = `t${++this.#count}`
    const recent = this.#expiring.slice(-8)
    const wereExpired = recent.map(({ isExpired }) => isExpired)
    const replies = yield this.#prng.chance(0.5)
      ? recent.map(each => command('GET', each.key))
      : [command('SET', key, 'v', 'PX', 1 + this.#prng.below(5 * electionMs))]
    if (replies?.[0] === '+OK\r\n') return void this.#expiring.push({ key, isExpired: false })
    for (const [at, each] of recent.entries()) {
      if (replies?.[at] === '$-1\r\n') each.isExpired = true
      if (replies?.[at] === '$1\r\nv\r\n' && wereExpired[at]) world.fail(`${each.key} came back`)
    }
  }

  /** Once the leader's time has passed a deadline, no node may show the key, whatever its clock. */
  *#watchDeadline(): Script {
    const { world, leader } = this.#cluster
    const key = `t${++this.#count}`
    const transaction = [
      ['SET', key, 'v', 'PX', `${this.#prng.pick([1, 10, 100])}`],
      ['PEXPIRETIME', key],
    ]
    const [created = ''] = (yield [{ transaction }]) ?? []
    const deadlineMs = Number(valuesOf(created)[1])
    // A time that was only read is not logged, so the next epoch may begin before it.
    const epochs = world.counts.get('redis: epoch')
    const stepMs = this.#prng.pick([0, 0, 300])
    leader?.redis?.stepClock(stepMs)
    const [time = ''] = (yield [command('TIME')]) ?? []
    leader?.redis?.stepClock(-stepMs)
    const [seconds = 0, micros = 0] = valuesOf(time).map(Number)
    const [value] = (yield [command('GET', key)]) ?? []
    const isDue = seconds * 1000 + micros / 1000 > deadlineMs
    if (!isDue || epochs !== world.counts.get('redis: epoch')) return
    world.count('redis: read after a deadline')
    if (value === '$1\r\nv\r\n') world.fail(`${key} outlived its deadline`)
  }

  *#transaction(redis: SimRedis): Script {
    const message = `m${++this.#count}`
    const transaction = [['INCR', 'order'], ['TIME'], ['PUBLISH', 'channel', message]]
    const [reply] = (yield [{ transaction }]) ?? []
    const count = redis.published.filter(each => each === message).length
    const hasRun = reply !== undefined && !refusal.test(reply)
    if (count !== Number(hasRun))
      this.#cluster.world.fail(`${message} was published ${count} times`)
    if (!hasRun) return
    const [order = 0, seconds = 0, micros = 0] = valuesOf(reply).map(Number)
    this.#times.push([order, seconds * 1e6 + micros])
  }

  /** Reads the counter and empties the list, once the faults are over. */
  drain({ redis }: SimNode): void {
    if (redis !== undefined) this.#run(redis, this.#drain(), () => undefined)
  }

  *#drain(): Script {
    for (let popped: unknown; popped !== null;) {
      ;[, popped] = yield* this.#record([
        [{ kind: 'get', key: 'n' }, command('GET', 'n')],
        [{ kind: 'pop', key: 'l' }, command('LPOP', 'l')],
      ])
    }
  }

  verify(nodes: readonly SimNode[]): void {
    const { world } = this.#cluster
    const states = nodes.map(({ disk, redis }) => {
      const rows = new Map<Bytes, Bytes | undefined>(disk.redis.rows)
      forEachEffect(redis?.db.unwrittenEffects() ?? '', (key, value) => rows.set(key, value))
      // The first row is the position of the last write, which differs between nodes.
      const live = [...rows].filter(([key, value]) => key !== '\0' && value !== undefined)
      return JSON.stringify([redis?.db.hash, live.sort()])
    })
    if (new Set(states).size > 1) world.fail('the nodes end with different Redis rows')
    const times = this.#times.sort(([a], [b]) => a - b).map(([, timeUs]) => timeUs)
    if (times.some((timeUs, at) => timeUs < (times[at - 1] ?? 0))) world.fail('time went back')
    const violation = checkRedisHistory(this.#history, 200_000)
    if (violation !== undefined && violation !== 'undecided') world.fail(violation)
    world.count(`redis: history ${violation ?? 'linearizable'}`)
  }
}
