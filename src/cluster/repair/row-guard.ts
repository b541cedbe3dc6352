/** Wires the scrub, the comparison and the repair of rows, and their warnings. */

import { resolve } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { contain, every } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { backoffMs } from '../../base/time/backoff.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { DamageReports } from '../../health/damage.ts'
import type { Series } from '../../metrics/series.ts'
import { floor } from '../../model/floor.ts'
import type { Warning } from '../../model/warnings/health.ts'
import { type Damage, namedMax, remedyOf } from '../../store/damage/damage.ts'
import { RepairNotes } from '../../store/damage/notes.ts'
import type { Store } from '../../store/replica.ts'
import type { Command } from '../../store/state/commands.ts'
import { checkCommand } from '../../store/state/kinds/comparison.ts'
import type { PeerHandlerRegistry } from '../link/handlers.ts'
import type { Peers } from '../link/types.ts'
import { Comparison } from './comparison.ts'
import { type RepairDeps, repairFromPeer } from './repair.ts'
import { sourceHandlers } from './source.ts'

export interface RowGuardDeps extends Pick<RepairDeps, 'transfer' | 'whenApplied' | 'onFatal'> {
  readonly dataDir: string
  readonly store: Store
  readonly peers: Peers
  readonly handlers: PeerHandlerRegistry
  readonly propose: (command: Command) => Promise<unknown>
  readonly reports: DamageReports
  readonly log: Logger
}

const tickMs = 1000
/** The pause after a repair doubles up to this, until the rows stay intact for as long. */
const retryMsMax = 60_000

export class RowGuard implements Disposable {
  readonly #deps: RowGuardDeps
  readonly #comparison: Comparison
  readonly #notes: RepairNotes
  readonly #timer: Disposable
  #reported: readonly Damage[] = []
  /** Why the last repair failed. */
  #obstacle: string | undefined
  #isRepairing = false
  readonly #closing = new AbortController()
  #attempts = 0
  #attemptedMs = Number.NEGATIVE_INFINITY

  constructor(deps: RowGuardDeps) {
    const { store, peers, handlers, propose, whenApplied } = deps
    const { member, checked, scrubber, state } = store
    this.#deps = deps
    this.#notes = new RepairNotes(deps.dataDir)
    const comparison = new Comparison({
      scrubber,
      peers,
      memberCount: () => (state.clusterVersion() < floor.commandVersion ? 1 : this.#memberCount),
      isLeader: () => member.role === 'leader',
      proposeCheck: () => propose(checkCommand),
      onChange: () => this.#update(),
      isNew: member.appliedIndex === 0,
    })
    this.#comparison = comparison
    checked.onCheck = () => comparison.onCheck(member.appliedIndex)
    checked.onReplaced = () => this.#handleReplaced()
    store.machine.onRejected(() => comparison.checkSoon())
    handlers.register({ calls: comparison.calls(whenApplied) })
    handlers.register(
      sourceHandlers({
        isIntact: () => this.#damage.length === 0 && !scrubber.hasNewDamage,
        whenApplied,
        take: () => store.snapshots.take(),
        leaderTerm: () => (member.role === 'leader' ? member.status().term : 0),
      }),
    )
    const savePeers = () => this.#notes.savePeers(state.nodes(), store.identity.nodeId)
    store.onNodes(savePeers)
    savePeers()
    this.#timer = every(systemClock, 'scrub of rows', tickMs, () => {
      this.#update()
      return comparison.tick()
    })
    this.#report()
  }

  readonly series: Series = {
    name: 'fnd_state_agreed_index',
    samples: () => [{ value: this.#comparison.agreedIndex }],
  }

  warnings(): Warning[] {
    const { verdict, failure } = this.#comparison
    const warnings: Warning[] = []
    if (this.#deps.store.scrubber.hasNewDamage) {
      const message = 'a read has met a damaged row'
      warnings.push({ code: 'data-damaged', message, hint: 'run `fnd status` again for its name' })
    }
    if (failure !== undefined) {
      warnings.push({ code: 'check-failed', message: failure, hint: 'check the disk of that node' })
    }
    if (verdict.kind !== 'disputed' || this.#memberCount === 1) return warnings
    // The remedy is to remove the other side, and the next comparison may be a minute away.
    const members = this.#deps.store.state.nodes()
    if (!members.some(({ id }) => verdict.others.includes(id))) return warnings
    const message =
      `its data at log entry ${verdict.index} differs from that of node ` +
      `${verdict.others.join(' and ')}, and no majority agrees`
    const hint =
      'start the members that are down; if all are up, keep the node whose data is right, and ' +
      'remove the others with `fnd nodes rm`, move their data directories aside and join them again'
    return [...warnings, { code: 'state-diverged', message, hint }]
  }

  [Symbol.dispose](): void {
    const { checked } = this.#deps.store
    this.#closing.abort()
    checked.onCheck = checked.onReplaced = undefined
    this.#timer[Symbol.dispose]()
  }

  get #memberCount(): number {
    const { voters, votersOutgoing, learners } = this.#deps.store.checked.confState
    return new Set([...voters, ...votersOutgoing, ...learners]).size
  }

  get #damage(): readonly Damage[] {
    return this.#deps.store.scrubber.damage
  }

  #update(): void {
    if (this.#closing.signal.aborted || this.#isRepairing) return
    const { kind, index } = this.#comparison.verdict
    if (kind === 'outvoted') this.#deps.store.scrubber.markDiverged(index)
    this.#report()
    const waitedMs = performance.now() - this.#attemptedMs
    const retryMs = backoffMs(this.#attempts, tickMs / 2, retryMsMax)
    if (this.#damage.length === 0 || this.#memberCount === 1 || waitedMs < retryMs) return
    this.#attempts = waitedMs > 2 * retryMsMax ? 1 : this.#attempts + 1
    contain({ operation: 'repair of rows' }, () => this.#repair())
  }

  async #repair(): Promise<void> {
    const { store, log } = this.#deps
    const { identity, member, checked: machine, staging } = store
    const closing = this.#closing.signal
    this.#isRepairing = true
    try {
      await repairFromPeer({
        ...this.#deps,
        nodeId: identity.nodeId,
        member,
        machine,
        staging,
        closing,
      })
    } catch (cause) {
      if (closing.aborted) return
      if (!(cause instanceof FndError)) throw cause
      if (cause.message !== this.#obstacle) log.warn(`cannot repair the rows yet: ${cause.message}`)
      this.#obstacle = cause.message
    } finally {
      this.#isRepairing = false
      this.#attemptedMs = performance.now()
    }
  }

  #handleReplaced(): void {
    const { store, reports } = this.#deps
    for (const { machine, name } of this.#reported) reports.repaired(machine, name)
    this.#obstacle = undefined
    this.#comparison.reset(store.member.appliedIndex)
    this.#report()
  }

  #report(): void {
    const { reports, dataDir } = this.#deps
    const damage = this.#damage.slice(0, namedMax)
    const isAlone = this.#memberCount === 1
    for (const { machine, name } of this.#reported) {
      if (!damage.some(one => one.name === name)) reports.forget(machine, name)
    }
    const waiting = this.#obstacle === undefined ? '' : `, but ${this.#obstacle}`
    const isDroppable = this.#damage.every(one => one.isDroppable)
    const own = remedyOf({ isDroppable }, resolve(dataDir))
    const remedy = isAlone
      ? own
      : `the node repairs itself from a peer${waiting}; if no member has intact data, ${own}`
    for (const { machine: kind, name, reason } of damage) {
      reports.found({ kind, id: name, name, reason, remedy })
    }
    this.#reported = damage
    this.#notes.markDamaged(damage.length > 0 && !isAlone)
  }
}
