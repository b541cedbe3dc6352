/** Stands in for the processes of a Procfile, and checks that none runs twice without a reason. */

import { assert } from '../../../src/base/errors.ts'
import type { TimerClock } from '../../../src/base/time/clock.ts'
import { sleep } from '../../../src/base/time/wait.ts'
import type { Exit } from '../../../src/exec/driver.ts'
import type { ProcessesDeps } from '../../../src/processes/types.ts'
import type { NodeId } from '../../../src/raft/core/types.ts'
import type { Cluster } from '../cluster.ts'
import type { Prng } from '../prng.ts'
import type { World } from '../world.ts'
import { partOf } from './partial.ts'

/** A worker from its assignment to a node until it has stopped there, across its restarts. */
interface Copy {
  readonly node: NodeId
  readonly sinceMs: number
  name?: string
  /** The image that it runs right now. */
  image?: string | undefined
}

/** The coordinator waits 10 s for a node. A deposed leader may have got the last reports. */
const outageMsMin = 7000
/** The usual time for which a decision of the coordinator can be under way. */
const decisionMs = 10_000
const exit: Exit = { code: 1, signal: null, outOfMemory: false }

export class SimWorkers {
  readonly #cluster: Cluster
  readonly #world: World
  readonly #prng: Prng
  readonly #copies = new Set<Copy>()
  readonly #reportedMs = new Map<NodeId, number>()
  readonly #reportedTerm = new Map<NodeId, number | undefined>()
  readonly #outageEndMs = new Map<NodeId, number>()

  constructor(cluster: Cluster) {
    const { world } = cluster
    this.#cluster = cluster
    this.#world = world
    this.#prng = world.prng.fork()
  }

  /** The name and image of each copy, sorted. */
  list(): string[] {
    return Array.from(this.#copies, ({ name, image }) => `${name} ${image}`).sort()
  }

  /** A leader has learned what runs on this node. */
  onReport(node: NodeId): void {
    if (this.#isSilent(node)) this.#outageEndMs.set(node, this.#world.nowMs)
    this.#reportedMs.set(node, this.#world.nowMs)
    this.#reportedTerm.set(node, this.#term)
  }

  onExit(node: NodeId): void {
    for (const copy of this.#copies) if (copy.node === node) this.#copies.delete(copy)
  }

  execOf(node: NodeId, clock: TimerClock, files: ReadonlySet<string>): ProcessesDeps['exec'] {
    let reserved: Copy | undefined
    return partOf<ProcessesDeps['exec']>({
      logSourceOf: () => undefined,
      docker: { engine: {}, driver: { survivors: { hasProcess: () => false } } },
      newId: () => '',
      staysRunning: () => false,
      invocations: { sizeOf: () => ({}) },
      specs: {
        isLocal: ({ fn }) => files.has(fn.image.slice('bundle:'.length)),
        of: ({ fn }) => ({ key: fn.image, fnId: fn.id }),
      },
      runner: {
        memory: {
          room: () => ({ nodeMb: 10_000, quotaMb: {} }),
          needMbOf: () => 64,
          reserve: () => {
            const copy = { node, sinceMs: this.#world.nowMs }
            reserved = copy
            return { [Symbol.dispose]: () => void this.#copies.delete(copy) }
          },
        },
      },
      starter: {
        startCommand: async ({ spec, process }) => {
          const name = `${spec.fnId} ${process}`
          // The supervisor starts a worker in the same turn in which it reserves the memory.
          if (reserved !== undefined) this.#add(Object.assign(reserved, { name }))
          reserved = undefined
          const copy = [...this.#copies].find(one => one.node === node && one.name === name)
          assert(copy !== undefined, 'a worker has reserved memory')
          copy.image = spec.key
          const exited = Promise.withResolvers<Exit>()
          const end = async (): Promise<Exit> => {
            await sleep(clock, this.#prng.exponential(300))
            copy.image = undefined
            exited.resolve(exit)
            return exit
          }
          const crash = this.#prng.chance(0.1) ? end() : undefined
          return {
            pid: 1,
            sandboxed: { child: { hasExited: false } },
            output: () => '',
            exited: exited.promise,
            stop: async () => void (await (crash ?? end())),
          }
        },
      },
    })
  }

  get #term(): number | undefined {
    return this.#cluster.leader?.member?.status().term
  }

  /** Whether the node was removed before the present leader got a report from it. */
  #isUnknown(node: NodeId): boolean {
    const { voters = [], learners = [] } = this.#cluster.checker.confState ?? {}
    return ![...voters, ...learners].includes(node) && this.#reportedTerm.get(node) !== this.#term
  }

  #isSilent(node: NodeId): boolean {
    return this.#world.nowMs - (this.#reportedMs.get(node) ?? 0) > outageMsMin
  }

  #hadOutage(node: NodeId): boolean {
    return (
      this.#isSilent(node) || this.#world.nowMs - (this.#outageEndMs.get(node) ?? 0) < decisionMs
    )
  }

  #add(added: Copy): void {
    const world = this.#world
    world.note(`worker ${added.name}`, added.node)
    world.count('control: worker placed')
    for (const { node, name, sinceMs } of this.#copies) {
      if (name !== added.name) continue
      world.count('control: worker doubled')
      // Two leaders in a row may place it at once, and a frozen node acts on an old decision.
      const isRace = world.nowMs - sinceMs < decisionMs || this.#hadOutage(added.node)
      if (!isRace && !this.#hadOutage(node) && !this.#isUnknown(node)) {
        world.fail(`${name} starts on node ${added.node}, but runs on node ${node}, which reports`)
      }
    }
    this.#copies.add(added)
  }
}
