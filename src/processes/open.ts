/**
 * Wires the process types of web services. Their code is loaded when a service first has one.
 *
 * Every node derives from the routes how many workers each service should have (`formations.ts`).
 * The leader compares that with what the nodes report, and tells them what to start or stop
 * (`coordinator.ts`). Each node keeps its own running (`supervisor.ts`). No assignment is stored. A
 * release command is not assigned in this way: it runs once, within a request of the deploy
 * (`release.ts`).
 */

import { pollUntil } from '../base/time/wait.ts'
import { lastGraceMsMax } from '../exec/instances/stops.ts'
import { bundleHashOf } from '../exec/specs/specs.ts'
import type { ProcessId } from '../lb/process-assignment.ts'
import { withoutRollout } from '../model/deploys/rollout.ts'
import { imageServiceOf, runsOnce } from '../model/images/service.ts'
import { processCountsOf, workerNamesOf } from '../model/services/process-types.ts'
import { isStopped } from '../model/services/stopped.ts'
import type { ProcessCounts } from '../model/settings/setting-types.ts'
import type { WorkerReport } from '../rollout/workers.ts'
import type { Store } from '../store/replica.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { WireProcessType } from '../wire/functions.ts'
import type { ProcessCoordinator } from './coordinator.ts'
import { DeployLocks } from './deploy-lock/locks.ts'
import { followFormations } from './formations.ts'
import type { CommandGate } from './moves/command-gate.ts'
import { runReleaseMethod } from './release-method.ts'
import type { WorkersReport } from './reports.ts'
import { RunningReleases } from './running-releases.ts'
import type { Formation, ProcessesDeps, ReleaseControl, RunReleases } from './types.ts'

export interface Processes extends AsyncDisposable {
  readonly runReleases: RunReleases
  readonly releases: ReleaseControl
  readonly commandGate: CommandGate
  readonly deployLocks: DeployLocks
  /** The function's process types with their processes on all nodes; undefined if it has none. */
  describe(fnId: string): Promise<WireProcessType[] | undefined>
  countsOf(fnId: string): ProcessCounts
  /** The memory of each of the function's workers on this node. */
  memoryBytesOf(fnId: string): number[]
  /** The workers on this node, and on the leader those without a node. */
  report(): WorkersReport
  /** This node's report for the route's rollout; undefined if that has no workers to try. */
  workersOf(route: FnRoute): WorkerReport[] | undefined
  /** Starts a worker without the leader, which stops it again if it also runs elsewhere. */
  startHere(id: ProcessId): void
  /** For a node that stops: stops its workers, and waits for its release commands. */
  drain(timeoutMs: number): Promise<void>
}

export function openProcesses(deps: ProcessesDeps): Processes {
  const { cluster, handlers } = deps
  const formations = new Map<string, Formation>()
  let coordinator: Promise<ProcessCoordinator> | undefined
  let opened: ProcessCoordinator | undefined
  let isClosed = false

  followFormations(cluster.store, formations, () => {
    if (formations.size > 0 && !isClosed) {
      coordinator ??= import('./coordinator.ts').then(({ ProcessCoordinator }) => {
        opened = new ProcessCoordinator(deps, formations)
        return opened
      })
    }
    void coordinator?.then(loaded => loaded.wake())
  })

  const runningReleases = new RunningReleases(cluster)
  const deployLocks = new DeployLocks(cluster, runningReleases)
  const releases = () => import('./release.ts')
  handlers.register({
    downloads: runReleaseMethod.serve(async route =>
      (await releases()).serveRelease({ ...deps, runningReleases }, route),
    ),
  })

  return {
    releases: runningReleases,
    deployLocks,
    commandGate: deps.commandGate,
    runReleases: async (...args) =>
      (await releases()).runReleases({ ...deps, runningReleases }, ...args),
    describe: async fnId => (await coordinator)?.describe(fnId),
    countsOf: fnId => formations.get(fnId)?.counts ?? new Map(),
    memoryBytesOf: fnId => opened?.memoryBytesOf(fnId) ?? [],
    report: () => opened?.report() ?? { processes: [], unplaced: [] },
    workersOf(route) {
      if (!hasWorkersToTry(cluster.store, route)) return undefined
      const fnId = route.fn.id
      const names = workerNamesOf(formations.get(fnId)?.counts ?? new Map())
      return names.map(name => opened?.workerReportOf({ fnId, name }) ?? { name, state: 'absent' })
    },
    startHere: id => opened?.startHere(id),
    async drain(timeoutMs) {
      runningReleases.isClosed = true
      const workers = opened?.stopProcesses(Math.max(timeoutMs, lastGraceMsMax))
      const isDone = () => !deployLocks.hasCommands && runningReleases.routes.length === 0
      await pollUntil(cluster.clock, isDone, { pollMs: 20, timeoutMs })
      for (const { app, fn } of runningReleases.routes) {
        const kind = runsOnce(fn) ? 'job' : 'release command'
        const text = `cutting off a ${kind}, because FND_DRAIN_TIMEOUT has passed`
        deps.log.warn({ app: app.name, fn: fn.name }, text)
      }
      await workers
    },
    async [Symbol.asyncDispose]() {
      isClosed = true
      await (await coordinator)?.close()
    },
  }
}

function hasWorkersToTry({ bundles }: Store, route: FnRoute): boolean {
  if (isStopped(route.fn)) return false
  const hash = bundleHashOf(withoutRollout(route))
  const manifest = hash === undefined ? imageServiceOf(route.fn) : bundles.get(hash)?.manifest
  if (manifest?.kind !== 'service') return false
  return workerNamesOf(processCountsOf(manifest, route.fn.annotations)).length > 0
}
