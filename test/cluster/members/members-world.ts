/**
 * Runs `Members` on one shared configuration and table of rows, so every change commits at once.
 * These tests check what `Members` requests; tests on real processes check what Raft does.
 */
import pino from 'pino'
import { FndError } from '../../../src/base/errors.ts'
import { systemClock, type TimerClock } from '../../../src/base/time/clock.ts'
import { Forwarder, type ProposalPort } from '../../../src/cluster/forward.ts'
import type { PeerHandlers, Peers } from '../../../src/cluster/link/types.ts'
import { Members } from '../../../src/cluster/members/members.ts'
import type { ObservedPeer } from '../../../src/cluster/members/report.ts'
import type { Node, NodeState } from '../../../src/model/objects.ts'
import type { ConfState, CoreStatus, ProgressStatus } from '../../../src/raft/core/types.ts'
import type { Outcome } from '../../../src/store/state/applied.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { applyChanges, rowOf } from './autopilot-world.ts'

export const config = { votersMax: 5, voterDeadAfterMs: 1000, electionTimeoutMs: 100 }

interface TestNode {
  readonly members: Members
  readonly forwarder: Forwarder
  readonly calls: PeerHandlers['calls']
}

/** Real time without the stalls of this process, in which every node would seem to be down. */
function startSteadyClock(): TimerClock & Disposable {
  const stepMsMax = 20
  let readMs = performance.now()
  // Long after 0, at which a node that is cut off last responded.
  let steadyMs = 60_000
  const monotonicMs = () => {
    const nowMs = performance.now()
    steadyMs += Math.min(nowMs - readMs, stepMsMax)
    readMs = nowMs
    return steadyMs
  }
  const stop = systemClock.repeat(stepMsMax / 2, monotonicMs)
  return { ...systemClock, monotonicMs, [Symbol.dispose]: stop }
}

export class World implements AsyncDisposable {
  readonly #clock = startSteadyClock()
  conf: ConfState = {
    voters: [1],
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  }
  rows: Node[] = []
  leader = 1
  index = 10
  commandVersion = 3
  readonly nodes = new Map<number, TestNode>()
  /** Nodes that neither receive nor respond. */
  readonly down = new Set<number>()
  /** Nodes that can send, but accept no connections. */
  readonly inboundBlocked = new Set<number>()
  readonly lags = new Map<number, number>()
  /** This many leadership transfers fail. */
  lostTransfers = 0
  /** Nodes that fail to take over leadership, and the targets of attempted transfers. */
  readonly failingTransferees = new Set<number>()
  readonly transferTargets: number[] = []
  /** A node that leaves has finished its calls when this resolves. */
  callsFinished = Promise.resolve()
  readonly volumeHomes = new Set<number>()
  readonly out: number[] = []
  /** The nodes that have left without a response from any peer. */
  readonly unconfirmed: number[] = []
  readonly commands: { readonly by: number; readonly command: Command }[] = []
  readonly waiting = new Map<string, { name: string }>()
  readonly #listeners = new Set<() => void>()

  add(id: number): TestNode {
    this.rows.push(rowOf(id))
    const member = this.#port(id)
    const members = new Members({
      nodeId: id,
      clusterId: 'c1',
      name: `node${id}`,
      raft: {
        status: () => this.core(id),
        transfer: to => {
          if (this.transferTargets.at(-1) !== to) this.transferTargets.push(to)
          if (this.failingTransferees.has(to)) return
          if (this.lostTransfers > 0) this.lostTransfers -= 1
          else this.lead(to)
        },
        proposeConf: async change => {
          this.#mustLead(id)
          this.conf = applyChanges(this.conf, change.changes)
          this.changed()
        },
      },
      rows: this.#rowsPort(id),
      files: {
        change: ({ propose }) => propose().then(() => undefined),
        missingOn: () => undefined,
        lost: async () => [],
      },
      peers: this.#peers(id),
      joins: {
        pending: () =>
          [...this.waiting].map(([fingerprint, { name }]) => ({
            fingerprint,
            name,
            address: '10.0.0.9:8081',
            remoteAddress: '10.0.0.9',
            apiUrl: 'http://10.0.0.9:8080',
            version: '0.1.0',
            sinceMs: 1,
          })),
        approve: async fingerprint => {
          if (!this.waiting.delete(fingerprint)) throw new FndError('join-not-found')
          return 9
        },
        mint: lifeMs => ({ token: `fnd-${id}`, expiresMs: lifeMs, address: `10.0.0.${id}:8081` }),
      },
      config,
      clock: this.#clock,
      volumes: () => ({
        lostWith: home => (this.volumeHomes.has(home) ? ['a volume'] : []),
        evacuate: async () => undefined,
      }),
      drainCalls: () => this.callsFinished,
      onOut: isConfirmed => void (isConfirmed ? this.out : this.unconfirmed).push(id),
      log: pino({ level: 'silent' }),
    })
    const forwarder = new Forwarder({
      nodeId: id,
      member,
      peers: this.#peers(id),
      clock: { ...this.#clock, nowMs: () => 1_000_000 + id },
      electionTimeoutMs: config.electionTimeoutMs,
      whyLeaderless: () => members.whyLeaderless(),
    })
    const node = { members, forwarder, calls: { ...members.calls, ...forwarder.calls } }
    this.nodes.set(id, node)
    return node
  }

  node(id: number): TestNode {
    const node = this.nodes.get(id)
    if (node === undefined) throw new Error(`no node ${id}`)
    return node
  }

  lead(id: number): void {
    this.leader = id
    this.changed()
  }

  changed(): void {
    for (const listener of [...this.#listeners]) listener()
  }

  core(id: number): CoreStatus {
    const progress = new Map<number, ProgressStatus>()
    if (id === this.leader) {
      for (const one of [...this.conf.voters, ...this.conf.learners]) {
        progress.set(one, {
          state: 'replicate',
          match: this.index - (this.lags.get(one) ?? 0),
          next: this.index + 1,
          isPaused: false,
          pendingSnapshot: 0,
          isRecentlyActive: true,
          isLearner: this.conf.learners.includes(one),
          inflight: 0,
          isInflightFull: false,
        })
      }
    }
    return {
      id,
      role: id === this.leader ? 'leader' : 'follower',
      term: 3,
      vote: 0,
      lead: this.down.has(id) ? 0 : this.leader,
      commit: this.index,
      applied: this.index,
      lastIndex: this.index,
      confState: this.conf,
      transferee: 0,
      progress,
    }
  }

  #port(id: number): ProposalPort {
    const world = this
    return {
      get lead() {
        return world.core(id).lead
      },
      get appliedIndex() {
        return world.index
      },
      propose: async command => {
        this.#mustLead(id)
        this.commands.push({ by: id, command })
        this.index += 1
        const outcome: Outcome = { ok: true, object: null }
        return { index: this.index, outcome }
      },
      sendCommitIndex: () => undefined,
      onChange: listener => {
        this.#listeners.add(listener)
        return () => this.#listeners.delete(listener)
      },
    }
  }

  #mustLead(id: number): void {
    if (id !== this.leader) throw new FndError('no-leader')
  }

  #rowsPort(id: number) {
    const world = this
    const mustReach = () => {
      if (this.down.has(id)) throw new FndError('no-leader')
    }
    return {
      nodes: () => this.rows,
      nextNodeId: () => Math.max(...this.nodes.keys()) + 1,
      get commandVersion() {
        return world.commandVersion
      },
      setState: async (row: number, state: NodeState) => {
        mustReach()
        if (!this.rows.some(one => one.id === row)) throw new FndError('node-not-found')
        this.rows = this.rows.map(one => (one.id === row ? { ...one, state } : one))
      },
      removeRow: async (row: number) => {
        mustReach()
        this.rows = this.rows.filter(one => one.id !== row)
      },
      raiseVersion: async (version: number) => {
        mustReach()
        this.commandVersion = version
      },
    }
  }

  #peers(from: number): Pick<Peers, 'call'> & { states(): ObservedPeer[] } {
    const isCut = (to: number) => this.down.has(from) || this.down.has(to)
    return {
      states: (): ObservedPeer[] =>
        [...this.nodes.keys()]
          .filter(id => id !== from)
          .map(id => ({
            id,
            address: `10.0.0.${id}:8081`,
            isConnected: !isCut(id) && !this.inboundBlocked.has(id),
            problem: this.inboundBlocked.has(id) ? 'connection refused' : undefined,
            rttMs: 1,
            lastReceivedMs: isCut(id) ? 0 : this.#clock.monotonicMs(),
            skewMs: 0,
          })),
      call: async (to, method, head, options = {}) => {
        if (isCut(to)) throw new FndError('peer-unreachable')
        const handler = this.nodes.get(to)?.calls[method]
        if (handler === undefined) throw new FndError('peer-unreachable')
        const body = options.body ?? new Uint8Array()
        const response = await handler(
          { from, method, head: JSON.parse(JSON.stringify(head)) },
          body,
        )
        const text = JSON.stringify(response.head)
        return { head: JSON.parse(text), body: response.body ?? new Uint8Array() }
      },
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { members } of this.nodes.values()) await members[Symbol.asyncDispose]()
    this.#clock[Symbol.dispose]()
  }
}
