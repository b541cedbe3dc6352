/**
 * One simulated node: a persistent disk and a succession of processes. Each process runs the real
 * driver, core and log, on simulated ports.
 */
import { AssertionError, FndError, StartError } from '../../src/base/errors.ts'
import type { ConfState, Message, NodeId, Role } from '../../src/raft/core/types.ts'
import { Member } from '../../src/raft/driver.ts'
import { noObserver } from '../../src/raft/observer.ts'
import type { LogWrite, Network } from '../../src/raft/ports.ts'
import { Machines } from '../../src/store/machine.ts'
import type { CheckedNode, Checker } from './check.ts'
import { NodeClock, Process } from './clock.ts'
import type { SimDisk } from './disk.ts'
import { DurableMachine } from './durable.ts'
import { type LogImage, lastIndexOf } from './image.ts'
import { recordDiskContents, SimLog } from './log.ts'
import type { MachineImage, SimMachine } from './machine.ts'
import { noFaults, type SimNet } from './net.ts'
import type { SimOptions } from './options.ts'
import type { Prng } from './prng.ts'
import { SimQueue } from './queue.ts'
import { SimRedis } from './redis.ts'
import { Violation, type World } from './world.ts'

/** Thrown to crash a process in the middle of a call. */
export class Crash extends Error {
  override readonly name = 'Crash'
}

export interface NodeContext {
  readonly world: World
  readonly checker: Checker
  /** The current options, which healing changes. */
  options(): SimOptions
  makeMachine(image: MachineImage): SimMachine
  readonly network: (node: SimNode) => Network
  readonly hasQueue: boolean
  readonly net: SimNet
  readonly redisOf: (id: NodeId) => SimRedis | undefined
  /** Starts more parts beside a new member. They are disposed of just before the process ends. */
  readonly attach: ((node: SimNode, machines: Machines) => Disposable) | undefined
}

export class SimNode implements CheckedNode {
  readonly id: NodeId
  readonly disk: SimDisk
  readonly clock: NodeClock
  /** `broken`: its data is unusable. `gone`: it will never start again. */
  state: 'down' | 'up' | 'broken' | 'gone' = 'down'
  /** Stays down until it is started explicitly. */
  isKeptDown = false
  /** It was removed from the configuration, and will be gone soon. */
  isRetiring = false
  member: Member | undefined
  queue: SimQueue | undefined
  redis: SimRedis | undefined
  readonly #context: NodeContext
  readonly #prng: Prng
  #process: Process | undefined
  /** The process that has begun to shut down. */
  #stopping: Process | undefined
  #log: SimLog | undefined
  #machine: DurableMachine | undefined
  #attached: Disposable | undefined
  #starts = 0
  #events = 0
  #confBefore: ConfState

  constructor(context: NodeContext, disk: SimDisk, prng: Prng) {
    this.#context = context
    this.#prng = prng
    this.id = disk.identity.nodeId
    this.disk = disk
    this.clock = new NodeClock(context.world, prng)
    this.#confBefore = disk.floor.confState
  }

  get confStates(): readonly ConfState[] {
    const current = this.member?.status().confState
    return current === undefined ? [this.#confBefore] : [this.#confBefore, current]
  }

  get commit(): number {
    return this.member?.commit ?? 0
  }

  get role(): Role | undefined {
    return this.member?.role
  }

  get appliedIndex(): number {
    return this.#machine?.appliedIndex ?? 0
  }

  get hasQueue(): boolean {
    return this.#context.hasQueue
  }

  get process(): Process | undefined {
    return this.#process
  }

  get machine(): DurableMachine | undefined {
    return this.#machine
  }

  start(): void {
    const { world } = this.#context
    this.#starts += 1
    world.count('start')
    world.note('start', this.id, this.#starts)
    const process = new Process(world, this.clock, this.#prng.fork(), event => this.#run(event))
    this.#process = process
    this.state = 'up'
    this.#run(() => this.#open(process))
  }

  #open(process: Process): void {
    const { world, options } = this.#context
    let log: SimLog
    try {
      log = new SimLog(world, this.disk, process, () => options().disk, this.#prng.fork(), {
        failpoint: where => this.#failpoint(process, where),
        onWrite: (write, before) => this.#onWrite(write, before),
      })
    } catch (error) {
      if (!(error as Error).message.startsWith('EIO')) throw error
      return this.#onFatal(process, error as Error)
    }
    this.#log = log
    log.settle('a start', error => {
      // If the disk is full, the data stays in the journal and in memory.
      if (error !== undefined && error.code !== 'disk-full') this.#onFatal(process, error)
      else this.#join(process, log)
    })
  }

  #join(process: Process, log: SimLog): void {
    const { world, checker, options, makeMachine, network, hasQueue, attach } = this.#context
    const failpoint = (where: string) => this.#failpoint(process, where)
    const machine = new DurableMachine(
      world,
      this.disk,
      process,
      this.disk.restore(makeMachine),
      this.#prng.fork(),
      {
        failpoint,
        onApply: entry => checker.apply(this, entry),
        onState: (index, hash) => checker.state(this, index, hash),
      },
    )
    this.#machine = machine
    this.#confBefore = machine.confState
    // Mirrors the real node's startup before it creates the member (src/node/node.ts).
    const staged = this.disk.snapshots.get(log.installing)
    if (staged !== undefined && staged.index > machine.appliedIndex) {
      world.count('branch: install repeated by a start')
      machine.installNow(log.installing)
    }
    const queue = hasQueue ? this.#openQueue(process) : undefined
    const redis = options().hasRedis ? this.#openRedis(process) : undefined
    const other = queue?.join(machine, log) ?? redis?.resume(log, machine.appliedIndex)
    const machines = (other ?? attach) && new Machines(machine, other ? [other] : [])
    const random = this.#prng.fork()
    let ledTerm = 0
    const member = new Member({
      log,
      machine: machines ?? machine,
      scheduler: process,
      observer: {
        ...noObserver,
        leaderChanged: (role, lead, term) => {
          if (process.isOver) return
          world.note(`role ${role}`, this.id, lead, term)
          world.count(`branch: ${role}`)
          if (role !== 'leader' && ledTerm === term) world.count('branch: leader gave up its term')
          if (role === 'leader') ledTerm = term
          checker.role(this.id, role, term)
        },
      },
      random: n => random.below(n),
      onFatal: error => this.#onFatal(process, error),
      limits: options().limits,
    })
    this.member = member
    this.#attached = machines && attach?.(this, machines)
    member.start(network(this))
    redis?.start(member, log)
  }

  #openRedis(process: Process): SimRedis {
    const { world, net, redisOf } = this.#context
    this.redis = new SimRedis({
      world,
      disk: this.disk,
      process,
      prng: this.#prng.fork(),
      failpoint: where => this.#failpoint(process, where),
      net,
      peer: redisOf,
      hasFaults: () => net.options !== noFaults,
    })
    return this.redis
  }

  #openQueue(process: Process): SimQueue {
    const { world } = this.#context
    const failpoint = (where: string) => this.#failpoint(process, where)
    this.queue = new SimQueue({
      world,
      disk: this.disk,
      process,
      prng: this.#prng.fork(),
      failpoint,
    })
    return this.queue
  }

  receive(message: Message): void {
    this.#process?.dispatch(() => {
      const { world } = this.#context
      world.note(`receive ${message.type}`, message.from, this.id, message.term, message.index)
      this.member?.receive([message])
    })
  }

  /** The kind `stop` shuts the process down cleanly; the others terminate it at once. */
  crash(kind: 'kill' | 'power' | 'stop'): void {
    if (this.state !== 'up') return
    const { world } = this.#context
    world.count(`fault: ${kind}`)
    const process = this.#process
    if (kind !== 'stop') return this.#terminate(kind === 'power')
    process?.dispatch(() => {
      // It is still starting, so the signal kills it.
      if (this.member === undefined) return this.#terminate(false)
      if (this.#stopping === process) return
      this.#stopping = process
      this.member.close(() => {
        this.#log?.settle('an end', () => {
          if (!process.isOver) this.#terminate(false)
        })
      })
    })
  }

  /** Removes the node and its disk permanently. */
  vanish(): void {
    this.#terminate(true)
    this.state = 'gone'
  }

  #terminate(isPowerLoss: boolean): void {
    const { world, checker } = this.#context
    this.#attached?.[Symbol.dispose]()
    this.#attached = undefined
    world.note('end', this.id, Number(isPowerLoss))
    if (this.member?.role === 'leader') checker.counted(this)
    this.#process?.end()
    this.member = undefined
    this.queue = undefined
    this.redis = undefined
    if ((this.#machine?.unsettledCount ?? 0) > 0) world.count('branch: applied entries lost')
    this.#machine?.inner.end()
    this.#machine = undefined
    this.#recordDisk(isPowerLoss)
    checker.onExit(this.id)
    if (this.state === 'up') this.state = 'down'
    const { downMs } = this.#context.options().crash
    const starts = this.#starts
    world.after(this.#prng.exponential(downMs), () => {
      if (this.state === 'down' && this.#starts === starts && !this.isKeptDown) this.start()
    })
  }

  #run(event: () => void): void {
    const { world } = this.#context
    this.#confBefore = this.#machine?.confState ?? this.#confBefore
    try {
      event()
      this.#events += 1
      const { member } = this
      const { checker } = this.#context
      // Checked at once, while the configuration that it counted with is still known.
      if (member?.role === 'leader') checker.counted(this)
      if (member?.role === 'leader' && this.#events % 4 === 0) {
        checker.progress(this, member.status())
      }
    } catch (error) {
      if (error instanceof Crash) return
      if (!(error instanceof StartError)) {
        world.violation ??= error as Error
        throw error
      }
      this.#markBroken(error)
    }
  }

  #failpoint(process: Process, where: string): void {
    // Rare calls get a higher chance of crashing.
    const weight = /install|flush|during/.test(where) ? 30 : 1
    const { failpoint } = this.#context.options().crash
    if (process.isOver || !this.#prng.chance(failpoint * weight)) return
    this.#context.world.count(`fault: crash ${where}`)
    this.#terminate(this.#prng.chance(this.#context.options().crash.power))
    throw new Crash(where)
  }

  #onWrite(write: LogWrite, before: LogImage): void {
    const { world, checker } = this.#context
    const [first] = write.entries
    if (first !== undefined && first.index <= lastIndexOf(before) && write.reset === undefined) {
      world.count('branch: conflicting entries replaced')
    }
    if (write.reset !== undefined) world.count('branch: log begun anew')
    if (write.dropThrough > before.baseIndex) world.count('branch: log truncated')
    world.note('write', this.id, first?.index ?? 0, write.entries.length, write.hardState.commit)
    checker.write(this, write, before)
  }

  #onFatal(process: Process, error: Error): void {
    if (process.isOver || error instanceof Crash) return
    const { world } = this.#context
    if (error instanceof Violation || error instanceof AssertionError) {
      world.violation ??= error
      return
    }
    world.count('fault: fatal')
    if (error instanceof StartError) return this.#markBroken(error)
    const isOfDisk = error instanceof FndError && error.code === 'store-failed'
    const isDue = error.message.startsWith('EIO') || (isOfDisk && this.#log?.isBroken === true)
    if (!isDue) {
      world.violation ??= error
      return
    }
    this.#terminate(this.#prng.chance(0.5))
  }

  /** Records what is on the disk after the process has exited. */
  #recordDisk(isPowerLoss: boolean): void {
    const { world } = this.#context
    const { write, transaction } = this.disk.crash(this.#prng, isPowerLoss)
    const found = recordDiskContents(world, this.disk)
    this.#log = undefined
    if (write === 'torn' && found === 'acknowledged') world.count('fault: torn write found')
    if (write !== 'none' && found === 'pending') {
      world.count('fault: write found whole that was not acknowledged')
    }
    if (transaction !== 'none') world.count(`fault: transaction ${transaction} by a crash`)
  }

  /** Marks the node as broken: its data is damaged, and a restart would fail too. */
  #markBroken(error: StartError): void {
    const { world } = this.#context
    const what = error.message.includes('journal') ? 'sector' : 'record'
    world.count(`fault: damaged ${what} found`)
    if (!this.disk.isDamaged) {
      world.violation ??= error
      throw error
    }
    world.line(`node ${this.id} broken: ${error.message}`)
    this.#terminate(true)
    this.state = 'broken'
  }
}
