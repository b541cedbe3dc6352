/** Nodes that apply one log, each with its own lag. Raft itself is simulated in test/sim. */

import { assignProcesses } from '../../src/lb/process-assignment.ts'
import { hasVolume } from '../../src/model/volumes/volume-settings.ts'
import type { Entry } from '../../src/raft/core/types.ts'
import type { Gathered } from '../../src/rollout/coordinator.ts'
import type { StandbyReport } from '../../src/rollout/standbys.ts'
import type { Command } from '../../src/store/state/commands.ts'
import { StateDb } from '../../src/store/state/db.ts'
import { queriesOf } from '../../src/store/state/kinds.ts'
import { RouteTable } from '../../src/store/state/routing/routes.ts'
import type { World } from '../sim/world.ts'
import { entryOf } from '../store/sample.ts'
import { type Machine, SimNode, specsOf } from './sim-node.ts'
import { home, namesOf } from './sim-service.ts'

const reportMsMax = 1000

export class SimCluster implements Disposable {
  /** The state at the end of the log. */
  readonly #db = new StateDb(':memory:')
  readonly routes = new RouteTable(this.#db.rows)
  readonly state = queriesOf(this.#db.rows)
  readonly specs = specsOf(this.#db)
  readonly #world: World
  readonly #log: Entry[] = []
  readonly #machines: readonly Machine[]
  nodes: SimNode[] = []
  leader: SimNode | undefined
  /** Called before each command. What it returns is called if the command took effect. */
  onCommit: ((command: Command) => () => void) | undefined

  constructor(world: World, memoriesMb: readonly number[], setup: readonly Command[]) {
    this.#world = world
    this.#db.onChanges(changes => this.routes.update(changes))
    this.#machines = memoriesMb.map((memoryMb, at) => ({
      id: at + 1,
      memoryMb,
      db: new StateDb(':memory:'),
    }))
    for (const command of setup) this.commit(command)
    for (const machine of this.#machines) {
      machine.db.apply(this.#log)
      this.#boot(machine)
    }
    this.#placeWorkers()
  }

  commit(command: Command): void {
    const check = this.onCommit?.(command)
    const entry = entryOf(this.#log.length + 1, command)
    this.#log.push(entry)
    const isApplied = this.#db.apply([entry])[0]?.ok === true
    this.#world.note(`${isApplied ? 'commits' : 'refuses'} ${JSON.stringify(command)}`)
    if (isApplied) check?.()
    else this.#world.count(`refused ${command.type}`)
    for (const node of this.nodes) this.#replicate(node)
  }

  kill(node: SimNode, downMs: number): void {
    this.#world.note('kills', node.machine.id)
    node.isAlive = false
    this.nodes = this.nodes.filter(one => one !== node)
    this.#world.after(downMs, () => this.#boot(node.machine))
    this.#electSoon()
  }

  [Symbol.dispose](): void {
    for (const { db } of [{ db: this.#db }, ...this.#machines]) db[Symbol.dispose]()
  }

  #boot(machine: Machine): void {
    this.#world.note('boots', machine.id)
    const node: SimNode = new SimNode(this.#world, machine, {
      isLeader: () => this.leader === node,
      gather: () => this.#gather(node),
      propose: decision => this.#propose(node, decision),
      nowMs: () => this.#world.nowMs,
    })
    this.nodes.push(node)
    this.#replicate(node)
    this.#electSoon()
  }

  /** Without lost or late messages; test/sim has those. */
  #placeWorkers(): void {
    const hosts = this.nodes.map(({ machine, workers }) => ({
      node: machine.id,
      memoryMbAvailable: 1,
      processes: workers.supervisor.list(),
    }))
    const others = hosts.map(({ node }) => node).filter(node => node !== home)
    const wanted = [...this.routes.all()].flatMap(route =>
      namesOf(route).map(name => ({
        fnId: route.fn.id,
        name,
        memoryMb: 0,
        unfit: hasVolume(route) ? others : [],
      })),
    )
    for (const change of assignProcesses(wanted, hosts).changes) {
      const node = this.nodes.find(({ machine }) => machine.id === change.node)
      node?.workers.supervisor[change.do](change)
    }
    this.#world.after(1000, () => this.#placeWorkers())
  }

  #electSoon(): void {
    if (!this.leader?.isAlive) this.leader = undefined
    this.#world.after(this.#world.prng.between(100, 600), () => {
      this.leader ??= this.#world.prng.pick(this.nodes)
    })
  }

  #lagMs(): number {
    const { prng } = this.#world
    return prng.chance(0.05) ? prng.between(50, 400) : prng.between(1, 10)
  }

  #replicate(node: SimNode): void {
    const { db } = node.machine
    const { length } = this.#log
    node.after(this.#lagMs(), () => {
      if (this.#world.nowMs < node.stalledUntilMs) this.#replicate(node)
      else db.apply(this.#log.slice(db.appliedIndex, length))
    })
  }

  /** The entry may be committed after its leader was killed. */
  #propose(leader: SimNode, command: Command): Promise<void> {
    return new Promise(resolve => {
      this.#world.after(this.#lagMs(), () => {
        this.commit(command)
        this.#whenApplied(leader, this.#log.length, resolve)
      })
    })
  }

  #whenApplied(node: SimNode, index: number, run: () => void): void {
    if (node.machine.db.appliedIndex >= index) run()
    else node.after(20, () => this.#whenApplied(node, index, run))
  }

  #gather(leader: SimNode): Promise<Gathered> {
    const { promise, resolve } = Promise.withResolvers<Gathered>()
    const index = leader.machine.db.appliedIndex
    const peers = this.nodes.filter(one => one !== leader)
    const responses = new Map<SimNode, StandbyReport[]>()
    let isOver = false
    const end = () => {
      if (isOver) return
      isOver = true
      const own = leader.standbys.advance()
      resolve({
        reports: [own, ...peers.map(one => responses.get(one) ?? [])].flat(),
        silent: peers.filter(one => one.isAlive && !responses.has(one)).map(one => one.machine.id),
      })
    }
    const respond = (peer: SimNode) => {
      const reports = peer.standbys.advance()
      leader.after(this.#lagMs(), () => {
        if (responses.set(peer, reports).size === peers.length) end()
      })
    }
    for (const peer of peers)
      peer.after(1, () => this.#whenApplied(peer, index, () => respond(peer)))
    leader.after(peers.length === 0 ? 0 : reportMsMax, end)
    return promise
  }
}
