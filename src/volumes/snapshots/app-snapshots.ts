/**
 * Takes the snapshots of an app's volumes together, for backups, deploys and the timer. The nodes
 * follow each other in the steps of `plan.ts`, and each takes its volumes as one `SnapshotGroup`.
 * No node holds a lock or a frozen service while it waits for another node's step.
 */

import { FndError, ignoreOperational } from '../../base/errors.ts'
import { asFndError } from '../../base/faults.ts'
import { joinOrRun } from '../../base/serial.ts'
import { pollUntil, withTimeout } from '../../base/time/wait.ts'
import { appOfVolume, routine, type Volume } from '../../model/volumes/volume.ts'
import type { VolumeDeps } from '../deps.ts'
import type { Home } from '../home.ts'
import { ageText } from '../messages/texts.ts'
import type { VolumeView } from '../view.ts'
import { SnapshotGroup } from './group.ts'
import {
  frequentMethod,
  periodicMethod,
  type SnapshotOutcome,
  type StepRequest,
  stepMethod,
} from './methods.ts'
import { planSteps } from './plan.ts'
import { defaultIntervalMs } from './timing.ts'

type Options = Omit<StepRequest, 'names'>

/** A slow volume must not keep the others from their next periodic snapshots. */
const periodic: Options = { reason: routine, isPeriodic: true, waitMs: 45_000 }
/** A node that has just started, or got a volume, needs a moment to open it. */
const homeWait = { pollMs: 20, timeoutMs: 10_000 }
const responseMarginMs = homeWait.timeoutMs + 5000

export class AppSnapshots {
  readonly #deps: VolumeDeps
  readonly #view: VolumeView
  readonly #homes: ReadonlyMap<string, Home>
  /** The periodic snapshots that this node is coordinating, by app and schedule. */
  readonly #rounds = new Map<string, Promise<void>>()
  /** Until when each volume must not be frozen for a frequent snapshot of another of its app. */
  readonly #nextFrequentMs = new Map<string, number>()

  constructor(deps: VolumeDeps, view: VolumeView, homes: ReadonlyMap<string, Home>) {
    this.#deps = deps
    this.#view = view
    this.#homes = homes
    deps.cluster.handlers.register({
      calls: {
        ...stepMethod.serve(request => this.#takeHere(request)),
        ...periodicMethod.serve(({ app, schedule }) =>
          this.#joinRound(app, this.#reachableVolumesOf(app), schedule),
        ),
        ...frequentMethod.serve(async ({ name }) => ({
          waitMs: await this.#joinFrequentRound(name, this.#reachableVolumesOf(appOfVolume(name))),
        })),
      },
    })
  }

  /** The volumes belong to one app. The failure of one does not stop the others. */
  async take(volumes: readonly Volume[], options: Options): Promise<SnapshotOutcome[]> {
    const [first, second] = volumes
    const servers = first && second && this.#deps.users.serversIn?.(appOfVolume(first.name))
    const outcomes: SnapshotOutcome[] = []
    for (const { node, names } of planSteps(volumes, servers ?? new Map()))
      outcomes.push(...(await this.#takeOn(node, { ...options, names })))
    return outcomes
  }

  takePeriodic(app: string, schedule?: string): Promise<void> {
    return this.#coordinate(
      app,
      volumes => this.#joinRound(app, volumes, schedule),
      node => periodicMethod.call(this.#deps.cluster.peers, node, { app, schedule }),
    )
  }

  /**
   * Takes a round for a volume that is due, unless a slower volume of its app is not ready for
   * one. Resolves with the wait until all of the others are.
   */
  takeFrequent(name: string): Promise<number> {
    return this.#coordinate(
      appOfVolume(name),
      volumes => this.#joinFrequentRound(name, volumes),
      async node => (await frequentMethod.call(this.#deps.cluster.peers, node, { name })).waitMs,
    )
  }

  /** Asks the home with the lowest id to coordinate, so that volumes that are due share a round. */
  async #coordinate<T>(
    app: string,
    runHere: (volumes: readonly Volume[]) => Promise<T>,
    ask: (node: number) => Promise<T>,
  ): Promise<T> {
    const { nodeId } = this.#deps.cluster
    const volumes = this.#reachableVolumesOf(app)
    const coordinator = Math.min(nodeId, ...volumes.map(({ home }) => home))
    if (coordinator === nodeId) return runHere(volumes)
    try {
      return await ask(coordinator)
    } catch (error) {
      // This node's volumes need their snapshots even if the coordinator is lost or too old.
      ignoreOperational(error)
      return runHere(volumes.filter(({ home }) => home === nodeId))
    }
  }

  async #joinFrequentRound(due: string, volumes: readonly Volume[]): Promise<number> {
    const others = volumes.filter(({ name }) => name !== due)
    const waitMs = (): number => {
      const nowMs = this.#deps.cluster.clock.monotonicMs()
      const readyMs = others.map(({ name }) => this.#nextFrequentMs.get(name) ?? nowMs)
      return Math.ceil(Math.max(nowMs, ...readyMs) - nowMs)
    }
    if (waitMs() === 0) await this.#joinRound(appOfVolume(due), volumes)
    return waitMs()
  }

  /** Each home reports its own failures in `fnd status`, so the caller gets no outcomes. */
  #joinRound(app: string, volumes: readonly Volume[], schedule?: string): Promise<void> {
    // An app's rounds run one at a time, or a volume that is busy with one would miss the other.
    const earlier = [...this.#rounds].filter(([key]) => key.startsWith(`${app}/`))
    return joinOrRun(this.#rounds, `${app}/${schedule ?? ''}`, async () => {
      await Promise.allSettled(earlier.map(([, round]) => round))
      const outcomes = await this.take(volumes, { ...periodic, schedule })
      const nowMs = this.#deps.cluster.clock.monotonicMs()
      for (const { name, intervalMs } of outcomes) {
        if (intervalMs === undefined) this.#nextFrequentMs.delete(name)
        else this.#nextFrequentMs.set(name, nowMs + Math.min(intervalMs, defaultIntervalMs))
      }
    })
  }

  #reachableVolumesOf(app: string): Volume[] {
    const view = this.#view
    return view
      .all()
      .filter(({ name, home }) => appOfVolume(name) === app && view.isConnected(home))
  }

  async #takeOn(node: number, request: StepRequest): Promise<readonly SnapshotOutcome[]> {
    const { nodeId, peers } = this.#deps.cluster
    if (node === nodeId) return this.#takeHere(request)
    try {
      return await stepMethod.call(peers, node, request, request.waitMs + responseMarginMs)
    } catch (error) {
      return request.names.map(name => failedOutcome(name, error))
    }
  }

  async #takeHere(request: StepRequest): Promise<SnapshotOutcome[]> {
    const { clock } = this.#deps.cluster
    const { isPeriodic, waitMs } = request
    const names = request.names.filter(
      name => !isPeriodic || this.#homes.get(name)?.joinsPeriodicSnapshot(request.schedule),
    )
    const isOpen = (name: string): boolean =>
      (this.#homes.get(name)?.volume?.phase ?? 'arriving') !== 'arriving'
    await pollUntil(clock, () => names.every(isOpen), homeWait)
    const outcomes = new Map<string, SnapshotOutcome>()
    const isUnchanged = (name: string): boolean =>
      this.#homes.get(name)?.snapshots.mayStayOut === true
    const others = isPeriodic && request.schedule === undefined ? names.filter(isUnchanged) : []
    for (const name of others)
      outcomes.set(name, { name, snapshot: this.#homes.get(name)?.volume?.last })
    await withTimeout(clock, this.#takeGroup({ ...request, names }, outcomes, others), waitMs)
    const failure = { code: 'volume-busy', message: `it took more than ${ageText(waitMs)}` }
    return names.map(name => outcomes.get(name) ?? { name, failure })
  }

  /**
   * Adds each outcome as soon as it is known, because the caller may stop waiting. The volumes in
   * `others` stay out, unless they change before the rest are frozen.
   */
  async #takeGroup(
    request: StepRequest,
    outcomes: Map<string, SnapshotOutcome>,
    others: readonly string[] = [],
  ): Promise<void> {
    const { reason, isPeriodic, schedule } = request
    const names = request.names.filter(name => !others.includes(name))
    const group = new SnapshotGroup(this.#deps.cluster.clock, names, () =>
      others.every(name => this.#homes.get(name)?.snapshots.mayStayOut),
    )
    const takeOne = async (name: string): Promise<void> => {
      const home = this.#homes.get(name)
      const taking = isPeriodic
        ? home?.snapshotPeriodically(group, schedule)
        : home?.snapshot(reason, group)
      const outcome = await outcomeOf(name, taking ?? Promise.reject(new FndError('volume-busy')))
      outcomes.set(name, { ...outcome, intervalMs: home?.snapshots.neededIntervalMs })
      group.end(name)
    }
    // All locks are requested in one tick, so two groups get them in the same order.
    await Promise.all(names.map(takeOne))
    if (group.isIncomplete) return this.#takeGroup(request, outcomes)
    // Snapshot the clients of a late volume again, so that they are at least not older than it.
    const late = names.findIndex(name => group.isLate(name) && outcomes.get(name)?.snapshot)
    if (late >= 0) await this.#takeGroup({ ...request, names: names.slice(late + 1) }, outcomes)
  }
}

function outcomeOf(
  name: string,
  taking: Promise<SnapshotOutcome['snapshot']>,
): Promise<SnapshotOutcome> {
  return taking.then(
    snapshot => ({ name, snapshot }),
    error => failedOutcome(name, error),
  )
}

export function failedOutcome(name: string, cause: unknown): SnapshotOutcome {
  const unit = { operation: 'taking a snapshot', details: { volume: name } }
  const { code, message } = asFndError(cause, unit)
  return { name, failure: { code, message } }
}
