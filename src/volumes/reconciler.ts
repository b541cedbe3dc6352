/**
 * Acts on the rows of volumes. At each tick, it lets the `Home` of each of this node's volumes do
 * what the row calls for. On the leader it also moves volumes off drained and lost nodes. Each step
 * is derived from the row anew, so the work resumes correctly after a crash at any point.
 */

import { ignoreOperational } from '../base/errors.ts'
import { contain } from '../base/faults.ts'
import { joinOrRun, Lanes, SingleFlight } from '../base/serial.ts'
import { PacedTimer } from '../base/time/paced-timer.ts'
import type { Volume } from '../model/volumes/volume.ts'
import { leaderStep, leaseMs } from './decide.ts'
import type { VolumeDeps } from './deps.ts'
import { Home, type HomeDeps } from './home.ts'
import { Arrivals } from './moves/arrivals.ts'
import { Failover } from './moves/failover.ts'
import { AppSnapshots } from './snapshots/app-snapshots.ts'
import { VolumeView } from './view.ts'

const pace = { busyMs: 250, restMs: 1000 }
/** How often settled volumes are visited, to renew leases and to start snapshots. */
const settledMs = 850
const renewEveryMs = leaseMs / 5
/** If this process was suspended for this long, the cluster may have given up on the node. */
const stallMs = 2000
/** How long a node holds calls after a stall, unless a majority confirms that it is the home. */
const doubtMs = 10_000

export class VolumeReconciler implements Disposable {
  readonly view: VolumeView
  /** By the name of the volume. */
  readonly homes = new Map<string, Home>()
  readonly appSnapshots: AppSnapshots
  readonly #deps: HomeDeps
  readonly #failover: Failover
  readonly #timer: PacedTimer
  readonly #reads: SingleFlight<void>
  readonly #steps = new Map<string, Promise<void>>()
  readonly #seen = new Map<string, { readonly state: number | 'open'; readonly atMs: number }>()
  /** Counts this node's attempts to place a volume, so that each failure tries another target. */
  #attempts = 0
  #tickedMs: number
  #stalledMs = -Infinity
  #settledUntilMs = 0
  #isWaking = false
  #isClosed = false

  constructor(deps: VolumeDeps) {
    const { clock, readBarrier } = deps.cluster
    const view = new VolumeView(deps.cluster, () => this.wake())
    this.view = view
    this.appSnapshots = new AppSnapshots(deps, view, this.homes)
    this.#deps = {
      ...deps,
      view,
      arrivals: new Arrivals(deps, view),
      lanes: new Lanes(4),
      appSnapshots: this.appSnapshots,
      onUnsettled: () => this.#unsettle(),
    }
    this.#failover = new Failover(deps, view)
    this.#reads = new SingleFlight(() =>
      readBarrier.linearize().then(() => this.wake(), ignoreOperational),
    )
    this.#tickedMs = clock.monotonicMs()
    this.#timer = new PacedTimer(clock, 'keeping volumes', pace, () => this.#tick())
    this.wake()
  }

  /** Whether this process has been suspended, and does not know yet what happened meanwhile. */
  get isInDoubt(): boolean {
    const { clock, readBarrier } = this.#deps.cluster
    const nowMs = clock.monotonicMs()
    if (nowMs - this.#tickedMs > stallMs) return true
    return readBarrier.confirmedMs < this.#stalledMs && nowMs - this.#stalledMs < doubtMs
  }

  wake(): void {
    if (this.#isWaking) return
    this.#isWaking = true
    this.#deps.cluster.clock.soon(() => {
      this.#isWaking = false
      this.#unsettle()
      contain({ operation: 'keeping volumes' }, () => this.#tick())
    })
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#timer[Symbol.dispose]()
    for (const home of this.homes.values()) home.end()
  }

  #unsettle(): void {
    this.#settledUntilMs = 0
    this.#timer.wake()
  }

  /** Returns false if there are neither peers to watch nor steps to take. */
  #tick(): boolean {
    if (this.#isClosed) return false
    const { clock } = this.#deps.cluster
    const nowMs = clock.monotonicMs()
    if (nowMs - this.#tickedMs > stallMs) this.#stalledMs = nowMs
    this.#tickedMs = nowMs
    this.view.watchPeers()
    if (nowMs >= this.#settledUntilMs) {
      this.#reconcile(nowMs)
      if (!this.view.all().every(volume => this.#isSettled(volume, nowMs))) return true
      this.#settledUntilMs = nowMs + settledMs
    }
    return this.view.nodeCount > 1
  }

  #isSettled({ name, home, phase, lease }: Volume, nowMs: number): boolean {
    const { nodeId, readBarrier } = this.#deps.cluster
    if (phase !== 'open' || this.view.node(home)?.state !== 'active') return false
    if (home !== nodeId) return this.view.isConnected(home)
    // The writers must be killed on time if the lease runs out.
    const isLeaseAtRisk = lease !== 'off' && nowMs - readBarrier.confirmedMs > leaseMs / 2
    return !isLeaseAtRisk && !this.isInDoubt && this.homes.get(name)?.isSettled === true
  }

  #reconcile(nowMs: number): void {
    const { nodeId, readBarrier, store } = this.#deps.cluster
    this.#deps.arrivals.sweep()
    for (const [name, home] of this.homes) {
      if (home.volume !== undefined) continue
      this.homes.delete(name)
      home.end()
    }
    const own = this.view.all().filter(({ home }) => home === nodeId)
    // After a restart, the stored rows may name this node for a volume that has since moved.
    const hasCaughtUp = Number.isFinite(readBarrier.confirmedMs)
    const isLeaseDue =
      nowMs - readBarrier.confirmedMs > renewEveryMs && own.some(({ lease }) => lease !== 'off')
    if (own.length > 0 && (!hasCaughtUp || isLeaseDue || this.isInDoubt)) void this.#reads.run()
    for (const volume of hasCaughtUp ? own : []) {
      const home = this.homes.getOrInsertComputed(volume.name, () => new Home(this.#deps, volume))
      contain({ operation: 'keeping a volume' }, () => home.advance())
    }
    if (store.member.lead !== nodeId) return this.#seen.clear()
    for (const volume of this.view.all()) this.#lead(volume, nowMs)
  }

  #lead(volume: Volume, nowMs: number): void {
    const { view, users, groups, log } = this.#deps
    const { id, name, home, revision, phase } = volume
    // Each snapshot raises the revision, which must not put off the retry of a failed move.
    const state = phase === 'open' ? phase : revision
    if (this.#seen.get(id)?.state !== state) this.#seen.set(id, { state, atMs: nowMs })
    const run = (work: () => Promise<void>): void =>
      void joinOrRun(this.#steps, id, () => work().catch(ignoreOperational))
    if (groups?.groupOf(name) === undefined) {
      // The service has left its group while its node was drained.
      if (volume.isParked) return run(() => view.change(volume, { do: 'unpark' }))
    } else if (view.isConnected(home)) return run(() => groups.lead(volume))
    const step = leaderStep(volume, {
      isHomeConnected: view.isConnected(home),
      silentMs: view.silentMs(home),
      isHomeActive: view.node(home)?.state === 'active',
      failsOver: users.settingsOf(name).failsOver,
      unchangedMs: nowMs - (this.#seen.get(id)?.atMs ?? nowMs),
    })
    if (step === undefined || view.candidates().length === 0) return
    const take = async () => {
      const candidates = view
        .candidates(await users.fittingNodes(name), groups?.apartFrom(name))
        .filter(one => one !== home)
      const to = candidates[volume.failure ? ++this.#attempts % candidates.length : 0]
      if (to === undefined) return
      using _ = view.reserve(name, to)
      if (step === 'move' || step === 'take-over') await view.change(volume, { do: step, to })
      else if (!(await this.#failover.take(step, volume, to))) return
      log.info({ volume: name, step, from: home, to }, 'moving a volume off a drained or lost node')
    }
    run(take)
  }
}
