/**
 * Simulates files that entries refer to, which are copied slowly outside the log. The real rules
 * decide whether an entry or a membership change may be proposed; the gate around them is a model.
 *
 * Invariant after every step: each referenced file is on a majority of the voters, and on a disk
 * that still exists. As for the log, a lost disk counts until its node is removed.
 */
import {
  affectsFiles,
  type Census,
  isOnMajority,
  type NodeFiles,
  obstacleTo,
} from '../../src/cluster/files/census.ts'
import type { ConfChange, ConfState, NodeId } from '../../src/raft/core/types.ts'
import type { Member } from '../../src/raft/driver.ts'
import type { Cluster } from './cluster.ts'
import type { SimNode } from './node.ts'
import type { Prng } from './prng.ts'

interface Gate {
  writes: number
  isPaused: boolean
}

const firstClient = 1_000_000

export class Files {
  /** No new files are written, and copies are fast. */
  isHealing = false
  readonly #cluster: Cluster
  readonly #prng: Prng
  readonly #holders = new Map<string, Set<NodeId>>()
  /** The index of the committed entry that refers to each file. */
  readonly #referenced = new Map<string, number>()
  readonly #gates = new WeakMap<Member, Gate>()
  #checked: { index: number; conf: ConfState | undefined } = { index: 0, conf: undefined }

  constructor(cluster: Cluster) {
    this.#cluster = cluster
    this.#prng = cluster.world.prng.fork()
    const copyEvery = this.#prng.pick([0.5, 2, 6])
    this.#every(
      () => 3,
      () => this.#upload(),
    )
    this.#every(
      () => (this.isHealing ? 0.05 : copyEvery),
      () => this.#repair(),
    )
  }

  /** Reports a member that still lacks a file. */
  get obstacle(): string | undefined {
    const { voters = [], learners = [] } = this.#cluster.checker.confState ?? {}
    for (const file of this.#referenced.keys()) {
      const id = [...voters, ...learners].find(id => !this.#holdersOf(file).has(id))
      if (id !== undefined) return `node ${id} lacks ${file}`
    }
    return undefined
  }

  check(): void {
    const { checker, world } = this.#cluster
    const { committedIndex, confState: conf } = checker
    if (committedIndex === this.#checked.index && conf === this.#checked.conf) return
    for (let index = this.#checked.index + 1; index <= committedIndex; index++) {
      const text = Buffer.from(checker.committed[index]?.bytes ?? []).toString('latin1')
      const file = /file-\d+/.exec(text)?.[0]
      if (file === undefined) continue
      this.#referenced.set(file, index)
      world.count('files: referenced')
    }
    this.#checked = { index: committedIndex, conf }
    for (const file of this.#referenced.keys()) {
      const holders = this.#holdersOf(file)
      if (conf !== undefined && !isOnMajority(conf, holders)) {
        world.fail(`${file} is on ${[...holders]} only, in ${JSON.stringify(conf)}`)
      }
      if ([...holders].every(id => this.#cluster.isLost(id))) world.fail(`${file} is lost`)
    }
  }

  /** Proposes the change if the files allow it. `done` is called in any case. */
  change(leader: SimNode, member: Member, change: ConfChange, done: () => void): void {
    const { world, electionMs } = this.#cluster
    if (!affectsFiles(member.status().confState, change)) return member.proposeConf(change, done)
    const gate = this.#gateOf(member)
    const { term } = member.status()
    const finish = () => {
      gate.isPaused = false
      done()
    }
    gate.isPaused = true
    this.#later(leader, electionMs / 4, () => {
      if (gate.writes > 0) return finish()
      this.#settle(member, term, finish, () => {
        const obstacle = obstacleTo({
          census: this.#census(leader),
          conf: member.status().confState,
          change,
          abandoned: [...this.#cluster.nodes.keys()].filter(id => this.#cluster.isLost(id)),
        })
        world.count(`files: change ${obstacle?.type ?? 'allowed'}`)
        if (obstacle === undefined) member.proposeConf(change, finish)
        else finish()
      })
    })
  }

  /** Stores a file on a node, and copies it to a majority of the voters that the node knows. */
  #upload(): void {
    const { up, world, electionMs } = this.#cluster
    const origin = this.#prng.pick(up)
    if (this.isHealing || origin?.member === undefined) return
    const number = this.#holders.size
    const file = `file-${number}`
    this.#holders.set(file, new Set([origin.id]))
    if (!this.#replicate(file, origin, origin.member.status().confState)) return
    world.after(this.#prng.exponential(electionMs * 4), () => this.#write(file, number))
  }

  #write(file: string, number: number): void {
    const { leader, world, electionMs } = this.#cluster
    const member = leader?.member
    if (this.isHealing || leader === undefined || member === undefined) return
    const gate = this.#gateOf(member)
    if (gate.isPaused) return world.after(electionMs / 4, () => this.#write(file, number))
    gate.writes += 1
    const finish = () => {
      gate.writes -= 1
    }
    this.#later(leader, 0, () =>
      this.#settle(member, member.status().term, finish, () => {
        const before = this.#holdersOf(file).size
        if (!this.#replicate(file, leader, member.status().confState)) return finish()
        if (this.#holdersOf(file).size > before) world.count('files: copied by the leader')
        const input = { kind: 'write', key: 'files', value: file } as const
        member.propose(
          this.#cluster.encode({ client: firstClient + number, seq: 1, input }),
          finish,
        )
      }),
    )
  }

  /** Copies to as few nodes as possible. Only copies that `from` can confirm count. */
  #replicate(file: string, from: SimNode, conf: ConfState): boolean {
    const holders = this.#holdersOf(file)
    const reachable = this.#reachable(from).map(({ id }) => id)
    const confirmed = new Set(reachable.filter(id => holders.has(id)))
    if (confirmed.size === 0) return false
    for (const id of this.#prng.shuffled([...conf.voters, ...conf.votersOutgoing])) {
      if (isOnMajority(conf, confirmed) || !reachable.includes(id)) continue
      holders.add(id)
      confirmed.add(id)
    }
    return isOnMajority(conf, confirmed)
  }

  #repair(): void {
    for (const node of this.#cluster.up) {
      const sources = this.#reachable(node)
      const file = [...this.#scan(node).missing.keys()].find(one =>
        sources.some(({ id }) => this.#holdersOf(one).has(id)),
      )
      if (file !== undefined) this.#holdersOf(file).add(node.id)
    }
  }

  #census(leader: SimNode): Census {
    const current = this.#reachable(leader).filter(one => one.appliedIndex >= leader.appliedIndex)
    return new Map(current.map(node => [node.id, this.#scan(node)]))
  }

  #scan({ id, appliedIndex }: SimNode): NodeFiles {
    const known = [...this.#referenced].filter(([, index]) => index <= appliedIndex)
    const missing = known.filter(([file]) => !this.#holdersOf(file).has(id))
    return { total: known.length, missing: new Map(missing.map(([file]) => [file, 0])) }
  }

  /** Waits until the leader has applied its whole log. */
  #settle(member: Member, term: number, fail: () => void, go: () => void): void {
    member.whenApplied(member.status().lastIndex, isApplied => {
      this.check()
      if (isApplied && member.role === 'leader' && member.status().term === term) go()
      else fail()
    })
  }

  #reachable({ id }: SimNode): readonly SimNode[] {
    const { up, net } = this.#cluster
    return up.filter(one => one.id === id || !(net.isCut(id, one.id) || net.isCut(one.id, id)))
  }

  #holdersOf(file: string): Set<NodeId> {
    return this.#holders.get(file) ?? new Set()
  }

  #gateOf(member: Member): Gate {
    const gate = this.#gates.get(member) ?? { writes: 0, isPaused: false }
    this.#gates.set(member, gate)
    return gate
  }

  #later({ process }: SimNode, delayMs: number, run: () => void): void {
    this.#cluster.world.after(delayMs, () => process?.dispatch(run))
  }

  #every(electionTimeouts: () => number, run: () => void): void {
    const { world, electionMs } = this.#cluster
    world.after(this.#prng.exponential(electionMs * electionTimeouts()), () => {
      run()
      this.#every(electionTimeouts, run)
    })
  }
}
