/**
 * Every second, the leader asks all nodes which processes they run, and has the missing ones
 * started. The reports are the only record, so a new leader needs no handover.
 */

import { ignoreOperational } from '../base/errors.ts'
import { every } from '../base/faults.ts'
import { SingleFlight } from '../base/serial.ts'
import * as is from '../base/shape.ts'
import { shellWord } from '../base/shell-word.ts'
import { inBody, nothing } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import { isLostFor } from '../cluster/lost-nodes.ts'
import type { FnSpec } from '../exec/driver.ts'
import { fitsNode } from '../exec/host/host-node.ts'
import {
  assignProcesses,
  type Change,
  keyOf,
  type ProcessId,
  type ProcessQuota,
  typeKeyOf,
} from '../lb/process-assignment.ts'
import { fitsImage } from '../model/images/stored-image.ts'
import { callsNeedOf, quotaMbOf } from '../model/memory-quota.ts'
import { givenCountsOf } from '../model/services/process-types.ts'
import { isStopped } from '../model/services/stopped.ts'
import { functionSettings } from '../model/settings/function-settings.ts'
import { readSettings } from '../model/settings/setting.ts'
import { fnSettings } from '../model/settings/settings.ts'
import { hasVolume } from '../model/volumes/volume-settings.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { WorkerReport } from '../rollout/workers.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { WireProcessType } from '../wire/functions.ts'
import { isProcessReport, type WorkersReport } from './reports.ts'
import { Supervisor } from './supervisor.ts'
import type { Formation, ProcessesDeps } from './types.ts'

const roundMs = 1000

const isNodeReport = is.object({
  node: is.count,
  isDraining: is.boolean,
  memoryMbAvailable: is.number,
  needsMb: is.optional(is.record(is.number)),
  quotaRoomMb: is.optional(is.record(is.number)),
  nodeVersion: is.optional(is.text),
  daemon: is.optional(is.text),
  processes: is.array(isProcessReport),
})
type NodeReport = is.Infer<typeof isNodeReport>

const isChange = is.objectOf<Change>({
  do: is.literal('start', 'stop'),
  node: is.count,
  fnId: is.text,
  name: is.text,
})

const reportMethod = new PeerMethod('processes.report', {
  request: nothing({}),
  response: inBody(isNodeReport),
})
const changeMethod = new PeerMethod('processes.change', {
  request: inBody(is.array(isChange)),
  response: nothing(),
  timeoutMs: 3 * roundMs,
})

interface Unplaced extends ProcessId {
  readonly formation: Formation
  readonly needMb: number
  readonly sinceMs: number
}

export class ProcessCoordinator {
  readonly #deps: ProcessesDeps
  readonly #formations: ReadonlyMap<string, Formation>
  readonly #supervisor: Supervisor
  readonly #timer: Disposable
  /** When each node last reported, or else when this leader first missed its report. */
  readonly #silentSinceMs = new Map<number, number>()
  /** The nodes that had processes in their last report. */
  readonly #hosts = new Set<number>()
  #warnings: readonly Warning[] = []
  /** The processes for which the leader has found no node, with the version that it tried. */
  #withoutNode = new Map<string, Unplaced>()
  readonly #round = new SingleFlight(() => this.#assign().catch(ignoreOperational))
  /** Reading a spec takes several queries. */
  #specs = new WeakMap<FnRoute, FnSpec>()
  #revision: string | undefined
  /** The last round found every process in place, and no other node to watch. */
  #isSettled = false
  #isClosed = false

  constructor(deps: ProcessesDeps, formations: ReadonlyMap<string, Formation>) {
    this.#deps = deps
    this.#formations = formations
    this.#timer = every(deps.cluster.clock, 'placing workers', roundMs, () => this.#tick())
    this.#supervisor = new Supervisor(deps, formations)
    deps.cluster.problems.addForCluster(() => this.#warnings)
    deps.handlers.register({
      calls: {
        ...reportMethod.serve(() => this.#ownReport()),
        ...changeMethod.serve(changes => this.#apply(changes)),
      },
    })
  }

  wake(): void {
    if (this.#isClosed) return
    this.#specs = new WeakMap()
    this.#supervisor.reconcile()
    this.#lead()
  }

  #tick(): void {
    const revision = this.#deps.revision?.()
    if (revision === undefined || revision !== this.#revision || this.#deps.isDraining())
      this.wake()
    else if (!this.#isSettled) this.#lead()
    this.#revision = revision
  }

  #lead(): void {
    const { member, identity } = this.#deps.cluster.store
    this.#isSettled = false
    if (member.lead !== identity.nodeId || this.#formations.size === 0) {
      this.#silentSinceMs.clear()
      this.#hosts.clear()
      this.#withoutNode.clear()
      this.#warnings = []
      return
    }
    void this.#round.run()
  }

  async describe(fnId: string): Promise<WireProcessType[] | undefined> {
    const formation = this.#formations.get(fnId)
    if (formation === undefined) return undefined
    const all = (await this.#reports())
      .flatMap(({ node, processes }) => processes.map(one => ({ ...one, node })))
      .filter(one => one.fnId === fnId)
      .sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
    return Array.from(formation.counts, ([type, count]) => ({
      type,
      command: formation.manifest.processes[type],
      count,
      processes: all
        .filter(({ name }) => name.startsWith(`${type}.`))
        .map(({ name, state, pid, restarts, node, lastExit }) => ({
          name,
          state,
          pid,
          restarts,
          node,
          last_exit: lastExit,
        })),
    }))
  }

  memoryBytesOf(fnId: string): number[] {
    return this.#supervisor.memoryBytesOf(fnId)
  }

  report(): WorkersReport {
    const nowMs = this.#deps.cluster.clock.monotonicMs()
    const unplaced = [...this.#withoutNode.values()]
      .filter(one => one.formation === this.#formations.get(one.fnId))
      .map(one => ({
        fnId: one.fnId,
        name: one.name,
        reason: whyUnplaced(one),
        ageMs: nowMs - one.sinceMs,
      }))
    return { processes: this.#supervisor.list(), unplaced }
  }

  /** Undefined if this node knows nothing about the process. */
  workerReportOf(id: ProcessId): WorkerReport | undefined {
    const tried = this.#withoutNode.get(keyOf(id))?.formation
    const isUnplaced = tried !== undefined && tried === this.#formations.get(id.fnId)
    return isUnplaced ? { name: id.name, state: 'unplaced' } : this.#supervisor.workerReportOf(id)
  }

  startHere(id: ProcessId): void {
    if (!this.#isClosed) this.#supervisor.start(id)
  }

  stopProcesses(graceMs: number): Promise<void> {
    return this.#supervisor.close(graceMs)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#timer[Symbol.dispose]()
    await Promise.all([this.#round.settled(), this.#supervisor.close()])
  }

  async #ownReport(): Promise<NodeReport> {
    const { cluster, exec, isDraining } = this.#deps
    const needsNode = [...this.#formations.values()].some(usesNode)
    const nodeVersion = needsNode ? (await exec.driver.hostNode.find())?.version : undefined
    const room = exec.runner.memory.room()
    return {
      node: cluster.store.identity.nodeId,
      isDraining: isDraining(),
      memoryMbAvailable: isDraining() ? 0 : room.nodeMb,
      needsMb: this.#needsMb(),
      quotaRoomMb: room.quotaMb,
      nodeVersion,
      daemon: exec.docker.engine.architecture,
      processes: this.#supervisor.list(),
    }
  }

  #needsMb(): Record<string, number> {
    const { runner, specs } = this.#deps.exec
    const needsMb: Record<string, number> = {}
    for (const [fnId, { route, counts }] of this.#formations) {
      const spec = this.#specs.get(route) ?? specs.of(route)
      this.#specs.set(route, spec)
      for (const name of counts.keys()) {
        needsMb[typeKeyOf({ fnId, name })] = runner.memory.needMbOf(spec, name)
      }
    }
    return needsMb
  }

  async #reports(): Promise<NodeReport[]> {
    const { responses } = await reportMethod.gather(this.#deps.cluster.peers, undefined)
    return [await this.#ownReport(), ...responses.map(({ value }) => value)]
  }

  async #assign(): Promise<void> {
    const { store, peers, readBarrier } = this.#deps.cluster
    const reports = await this.#reports()
    if (this.#isClosed || !this.#isComplete(reports)) return
    const formations = [...this.#formations.values()]
    const quotas = this.#quotas()
    const wanted = formations.flatMap(one => {
      const home = hasVolume(one.route) ? this.#deps.exec.volumes.homeOf(one.route) : undefined
      return wantedOf(
        one,
        this.#deps.exec.invocations.sizeOf(one.route).architecture,
        reports,
        quotas.get(one.route.app.id),
        home,
      )
    })
    const { changes, unplaced } = assignProcesses(wanted, reports)
    const nowMs = this.#deps.cluster.clock.monotonicMs()
    const sinceMsOf = (id: ProcessId) => this.#withoutNode.get(keyOf(id))?.sinceMs ?? nowMs
    this.#withoutNode = new Map(
      unplaced.map(one => [keyOf(one), { ...one, sinceMs: sinceMsOf(one) }]),
    )
    this.#warnings = formations.flatMap(unknownTypeWarnings)
    this.#isSettled = changes.length + unplaced.length === 0 && peers.states().length === 0
    if (changes.length === 0) return
    // A leader that is cut off must not replace the processes of the majority.
    await readBarrier.linearize()
    if (store.member.lead !== store.identity.nodeId) return
    const sent = Array.from(
      Map.groupBy(changes, ({ node }) => node),
      async ([node, own]) =>
        node === store.identity.nodeId ? this.#apply(own) : changeMethod.call(peers, node, own),
    )
    await Promise.allSettled(sent)
  }

  /** By app, for those that have processes. */
  #quotas(): Map<string, ProcessQuota> {
    const apps = Array.from(this.#formations.values(), ({ route }) => route.app)
    const quotaMbs = new Map(apps.map(app => [app.id, quotaMbOf(app)]))
    if (![...quotaMbs.values()].some(Number.isFinite)) return new Map()
    const { routes } = this.#deps.cluster.store
    const limited = [...routes.all()].filter(({ app }) => Number.isFinite(quotaMbs.get(app.id)))
    const quotas = new Map<string, ProcessQuota>()
    for (const [appId, own] of Map.groupBy(limited, ({ app }) => app.id)) {
      const footprints = own.map(({ fn }) => {
        const types = this.#formations.get(fn.id)?.manifest.processes
        const instancesMin = fnSettings(fn.annotations).instancesMin ?? 0
        return { ...fn, instancesMin, takesCalls: types === undefined || 'web' in types }
      })
      const callsMb = callsNeedOf(footprints).memoryMb
      quotas.set(appId, { appId, memoryMb: quotaMbs.get(appId) ?? 0, callsMb })
    }
    return quotas
  }

  /** False while a silent node may still run processes that would seem to be missing. */
  #isComplete(reports: readonly NodeReport[]): boolean {
    const nowMs = this.#deps.cluster.clock.monotonicMs()
    for (const { node, isDraining, processes } of reports) {
      // A drained node without processes may go at once.
      const isDone = isDraining && processes.length === 0
      this.#silentSinceMs.set(node, isDone ? Number.NEGATIVE_INFINITY : nowMs)
      if (processes.length > 0) this.#hosts.add(node)
      else this.#hosts.delete(node)
    }
    const members = this.#deps.cluster.store.state.nodes().map(({ id }) => id)
    // A node that has just been removed may still be stopping its processes.
    const silent = [...members, ...this.#hosts].filter(
      id => !reports.some(({ node }) => node === id),
    )
    for (const id of silent) {
      if (!this.#silentSinceMs.has(id)) this.#silentSinceMs.set(id, nowMs)
    }
    return silent.every(id => isLostFor('workers', nowMs - (this.#silentSinceMs.get(id) ?? nowMs)))
  }

  #apply(changes: readonly Change[]): void {
    for (const change of this.#isClosed ? [] : changes) this.#supervisor[change.do](change)
  }
}

function usesNode({ route }: Formation): boolean {
  return readSettings(functionSettings.service, route.fn.annotations).runtime === 'node'
}

function wantedOf(
  formation: Formation,
  architecture: string | undefined,
  reports: readonly NodeReport[],
  quota?: ProcessQuota,
  home?: number,
) {
  if (isStopped(formation.route.fn)) return []
  // The warnings of its volume say why it does not run.
  if (home !== undefined && !reports.some(one => one.node === home && !one.isDraining)) return []
  const { route, manifest, counts } = formation
  const { id: fnId, memoryMb } = route.fn
  const lacksNode = (version?: string) =>
    usesNode(formation) && !fitsNode(version, manifest.engines?.node)
  // If no daemon fits, a failing start says what is missing.
  const isChosen = home === undefined && reports.some(one => fitsImage(one.daemon, architecture))
  const lacksRuntime = ({ nodeVersion, daemon }: NodeReport) =>
    lacksNode(nodeVersion) || (isChosen && !fitsImage(daemon, architecture))
  const unfit = reports
    .filter(report => (home !== undefined && report.node !== home) || lacksRuntime(report))
    .map(({ node }) => node)
  return [...counts].flatMap(([type, length]) =>
    Array.from({ length }, (_, at) => ({
      fnId,
      name: `${type}.${at + 1}`,
      memoryMb,
      quota,
      unfit,
      formation,
    })),
  )
}

function whyUnplaced({ formation, needMb }: Unplaced): string {
  const { app, fn } = formation.route
  const runtime = usesNode(formation) ? ' and a fitting version of Node' : ''
  const quotaMb = quotaMbOf(app)
  const quota = Number.isFinite(quotaMb)
    ? `, with ${fn.memoryMb} MiB within the app's memory quota of ${quotaMb} MiB`
    : ''
  return `no active node has ${needMb} MiB free${quota}${runtime}`
}

function unknownTypeWarnings({ route: { app, fn }, counts }: Formation): Warning[] {
  const unknown = [...givenCountsOf(fn.annotations)].filter(
    ([type, n]) => n > 0 && !counts.has(type),
  )
  return unknown.map(([type]) => ({
    code: 'process-unknown',
    message: `${app.name}/${fn.name} is set to run ${type}, which its Procfile lacks`,
    hint:
      'add it to the Procfile, or run: ' +
      `fnd fns scale ${shellWord(`${app.name}/${fn.name}`)} ${type}=0`,
  }))
}
