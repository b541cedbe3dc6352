/**
 * Runs a node's real Redis state machine, sessions, leader, executor and commands. The disk, the
 * thread, the wall clock and the connections between nodes are simulated.
 */
import { FndError } from '../../src/base/errors.ts'
import type { Member } from '../../src/raft/driver.ts'
import { trialWork } from '../../src/redis/data/work.ts'
import { ScriptEngines } from '../../src/redis/lua/engines.ts'
import type { ExecutorThread, ThreadEvents } from '../../src/redis/replication/epoch.ts'
import { Executor, type ExecutorPorts } from '../../src/redis/replication/executor.ts'
import { runLong } from '../../src/redis/replication/long/run.ts'
import { type Channel, readAnswer } from '../../src/redis/replication/messages.ts'
import type { EpochStart, PassOutput } from '../../src/redis/replication/passes.ts'
import { RedisReplica } from '../../src/redis/replication/replica.ts'
import { catchUp, type Secondary } from '../../src/store/machine.ts'
import { type Bytes, positionKey, Reader, toBuffer } from '../../src/store/redis/codec.ts'
import { RedisDb } from '../../src/store/redis/db.ts'
import { decodeRedisEntry, noBatch } from '../../src/store/redis/entry.ts'
import { decodePosition } from '../../src/store/redis/position.ts'
import type { RedisRecords, RowChanges } from '../../src/store/redis/records.ts'
import type { Process } from './clock.ts'
import type { SimLog } from './log.ts'
import type { SimNet } from './net.ts'
import type { QueueContext } from './queue.ts'
import type { RedisImage } from './redis-medium.ts'

export const redisApp = 'app'
const apps = new Map([[redisApp, '1']])
const limits = { appBytes: 1e9, valueBytes: 1e6, scriptSteps: 1e6, scriptMemoryBytes: 1e7 }
const writeMeanMs = 3
const installMeanMs = 20

function hasContinued({ entry, parcels }: PassOutput): boolean {
  const decoded = entry === '' ? undefined : decodeRedisEntry(toBuffer(entry))
  const all = [...parcels, ...(decoded?.type === 'pass' ? decoded.parcels : [])]
  for (const reader = new Reader(all.map(([, answers]) => answers).join('')); reader.hasMore;) {
    if (readAnswer(reader).isContinued) return true
  }
  return false
}

export interface RedisContext extends QueueContext {
  readonly net: SimNet
  readonly peer: (nodeId: number) => SimRedis | undefined
  readonly hasFaults: () => boolean
}

export class SimRedis implements RedisRecords {
  readonly db: RedisDb
  readonly process: Process
  /** Messages of transactions that this process has published. */
  readonly published: Bytes[] = []
  /** How often a snapshot has replaced the rows. */
  installs = 0
  replica: RedisReplica | undefined
  readonly #context: RedisContext
  readonly #nodeId: number
  #member: Member | undefined
  #skewMs: number
  /** The chance that a pass kills its thread, and that a message breaks its connection. */
  readonly #faultChance: number

  constructor(context: RedisContext) {
    const { disk, process, prng, world } = context
    this.#context = context
    this.process = process
    this.#nodeId = disk.identity.nodeId
    this.#skewMs = (prng.real() - 0.5) * prng.pick([0, 200, 20_000])
    this.#faultChance = prng.pick([0, 0.005, 0.05])
    this.db = new RedisDb({
      records: disk.redis.isCreated ? this : undefined,
      create: () => {
        if (disk.isFullForLog(world.nowMs)) throw new FndError('disk-full')
        disk.redis.isCreated = true
        return this
      },
      scheduler: process,
      rowsPerSlice: prng.pick([1, 3, 1000]),
      limits: {
        rowsMax: prng.pick([1, 10, 100]),
        entriesMax: prng.pick([1, 10, 100]),
        heldFactor: 50,
        retryMs: 50,
      },
    })
  }

  get(key: Bytes): Bytes | undefined {
    return this.#context.disk.redis.get(key)
  }

  keys(start: Bytes, end: Bytes, isReverse: boolean): Iterable<Bytes> {
    return this.#context.disk.redis.keys(start, end, isReverse)
  }

  refresh(): void {}

  write(changes: RowChanges, done: (error: FndError | undefined) => void): void {
    const { world, disk, process, prng, failpoint } = this.#context
    if (disk.isFullForLog(world.nowMs)) {
      return void process.after(1, () => done(new FndError('disk-full')))
    }
    disk.redis.pending = changes
    process.after(prng.exponential(writeMeanMs), () => {
      failpoint('during a transaction of Redis')
      // The executor may see the transaction before the event loop learns of it.
      disk.redis.commit()
      process.after(prng.exponential(writeMeanMs), () => done(undefined))
    })
  }

  /** Mirrors `resumeMachines`. The state has already repeated an unfinished install. */
  resume(log: SimLog, stateIndex: number): Secondary {
    const { world, disk } = this.#context
    this.db.beginReplay(log, stateIndex)
    const index = disk.snapshots.get(log.installing)?.index ?? 0
    const staged = disk.redisSnapshots.get(log.installing)
    if (index > (this.db.isUsed || staged === undefined ? this.db.appliedIndex : 0)) {
      this.#restore(staged, index)
    }
    if (this.db.appliedIndex < stateIndex) world.count('redis: behind the state at a start')
    const { partialUntil } = this.db
    if (partialUntil > 0) world.count('redis: half written at a start')
    if (partialUntil > log.lastIndex) world.fail('the log cannot complete the Redis rows')
    catchUp(log, this.db, Math.max(stateIndex, partialUntil), 'Redis store')
    return { db: this.db, install: (name, done) => this.#install(name, done) }
  }

  start(member: Member, log: SimLog): void {
    const { process, prng, world } = this.#context
    this.#member = member
    this.replica = new RedisReplica({
      nodeId: this.#nodeId,
      member,
      db: this.db,
      scheduler: process,
      limits,
      passBytes: prng.pick([1, 200, 500_000]),
      // With a third of the seeds, most writes are long requests.
      trialWork: world.seed % 16 > 10 ? { ...trialWork, writtenRows: prng.below(3) } : trialWork,
      apps: () => apps,
      wallMs: this.#wallMs,
      runTask: (_appId, task) => {
        world.count(`redis: local read ${this.#standing}`)
        if (prng.chance(0.8)) task()
        else process.after(prng.exponential(10), task)
      },
      isDamaged: () => false,
      hasRoom: () => prng.chance(0.9),
      spareBytes: () => (log.hasRoom() ? 2 ** 30 : -1),
      startThread: (start, events) => this.#startThread(start, events),
      whenRoom: (_appId, run) => void process.after(prng.exponential(5), run),
      onFault: cause => {
        if (!/: a fault$|stopped the executor$/.test(String(cause)))
          world.fail(`${(cause as Error).stack}`)
        world.count('fault: Redis thread died')
      },
      newStream: () => world.moment(),
      publish: (_appId, { message }) => this.published.push(message),
      connectToPeer: (nodeId, back) => this.#connect(nodeId, back),
    })
  }

  /** A real leader closes its link to a node that it has removed, and refuses a new one. */
  hasRemoved(nodeId: number): boolean {
    return this.#member?.lead === this.#nodeId && !this.#member.status().progress.has(nodeId)
  }

  /** Sets the wall clock forward or back, as a time server may. */
  stepClock(byMs: number): void {
    this.#skewMs += byMs
  }

  readonly #wallMs = (): number => Math.floor(1e12 + this.#context.world.nowMs + this.#skewMs)

  /** This node's part in the cluster, for the counts of what the seeds cover. */
  get #standing(): string {
    const { voters = [], votersOutgoing = [] } = this.#member?.status().confState ?? {}
    if (votersOutgoing.length > 0) return 'during a change of voters'
    if (!voters.includes(this.#nodeId)) return 'on a learner'
    return voters.length >= 5 ? 'among five voters or more' : 'among few voters'
  }

  /** Copies the rows as of now, or slightly later. */
  copy(done: (image: RedisImage) => void): void {
    if (!this.db.isUsed) return done(undefined)
    const { disk, process, prng, world } = this.#context
    const read = (onBegun: () => void) => {
      const image = new Map(disk.redis.rows)
      if (decodePosition(image.get(positionKey)).partialUntil > 0)
        world.fail('a copy of the Redis rows is half written')
      onBegun()
      done(image)
    }
    this.db.whenDurable(() =>
      this.db.whenWhole(onBegun => process.after(prng.exponential(1), () => read(onBegun))),
    )
  }

  #install(name: string, done: (error: Error | undefined) => void): void {
    const { world, disk, process, prng } = this.#context
    const index = disk.snapshots.get(name)?.index ?? 0
    if (this.db.appliedIndex >= index) return this.db.whenDurable(done)
    this.db.flush(() => {
      this.db.detach()
      process.after(prng.exponential(installMeanMs), () => {
        this.#restore(disk.redisSnapshots.get(name), index)
        world.count('redis: installed')
        done(undefined)
      })
    })
  }

  #restore(image: RedisImage, index: number): void {
    const { disk, failpoint } = this.#context
    failpoint('before an install of Redis')
    this.installs += 1
    disk.redis.replace(image)
    this.db.attach(image === undefined ? undefined : this)
    if (image === undefined) this.db.rebase(index)
    failpoint('after an install of Redis')
  }

  #isFaulty(): boolean {
    return this.#context.hasFaults() && this.#context.prng.chance(this.#faultChance)
  }

  #startThread(start: EpochStart, events: ThreadEvents): ExecutorThread {
    const { world, disk, process, prng } = this.#context
    world.count('redis: epoch')
    let running = noBatch
    let isStopped = false
    const ports: ExecutorPorts = {
      stored: disk.redis,
      wallMs: this.#wallMs,
      monotonicMs: () => process.monotonicMs(),
      random: () => prng.real(),
      countSubscribers: () => 0,
      onRun: (stream, batch) => {
        if (batch > 0) running = { stream, batch }
      },
      onFault: error => world.fail(`a command failed: ${(error as Error).stack}`),
    }
    const executor = new Executor(start, ports)
    return {
      runLong: input => {
        world.count('redis: long request')
        process.after(prng.exponential(2), () => {
          if (!isStopped) events.longResult(runLong(input, ports, new ScriptEngines()))
        })
      },
      adopt: changes => {
        world.count('redis: inline passes adopted')
        executor.adopt(changes)
      },
      post: input => {
        process.after(prng.exponential(0.2), () => {
          if (isStopped) return
          running = noBatch
          const output = executor.pass(input)
          if (hasContinued(output)) world.count('redis: batch continued')
          if (this.#isFaulty() && prng.chance(0.3)) events.died('a fault')
          else process.after(prng.exponential(0.2), () => events.output(output))
        })
      },
      stop: () => {
        isStopped = true
        return running
      },
    }
  }

  /** An ordered connection. When it breaks, each end learns of that late, or never. */
  #connect(nodeId: number, back: Channel): Channel {
    const { world, net, prng, peer } = this.#context
    const remote = peer(nodeId)
    let served: Channel | undefined
    let isBroken = false
    const sever = () => {
      if (isBroken) return
      isBroken = true
      world.count('fault: Redis connection broken')
      const later = (run: () => void) => prng.chance(0.8) && world.after(prng.exponential(50), run)
      later(() => this.process.dispatch(() => back.close()))
      later(() => remote?.process.dispatch(() => served?.close()))
    }
    const direction = (
      from: number,
      to: number,
      owner: SimRedis | undefined,
      end: () => Channel,
    ) => {
      const inTransit: (Bytes | undefined)[] = []
      const deliver = () => {
        const message = inTransit.shift()
        if (message === undefined) end().close()
        else end().send(message)
      }
      const transmit = (message: Bytes | undefined) => {
        if (isBroken) return
        const isDown = owner?.replica === undefined || owner.process.isOver
        const isRefused = remote?.hasRemoved(this.#nodeId)
        if (isDown || isRefused || net.isCut(from, to) || this.#isFaulty()) return sever()
        inTransit.push(message)
        world.after(net.delayMs(from, to), () => owner.process.dispatch(deliver))
      }
      return { send: transmit, close: () => transmit(undefined) }
    }
    const toClient = direction(nodeId, this.#nodeId, this, () => back)
    return direction(this.#nodeId, nodeId, remote, () => {
      served ??= remote?.replica?.leader.accept(toClient)
      return served ?? world.fail('a connection is served without a replica')
    })
  }
}
