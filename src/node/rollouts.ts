/** Wires rollouts, and the instances that run without calls. */

import { contain, every } from '../base/faults.ts'
import type { IdSource } from '../base/ids/ids.ts'
import type { Logger } from '../base/log.ts'
import { systemClock } from '../base/time/clock.ts'
import type { PeerHandlerRegistry } from '../cluster/link/handlers.ts'
import type { Config } from '../config/config.ts'
import { fitsNode } from '../exec/host/host-node.ts'
import type { NodeCatchUp } from '../gateway/node-catch-up.ts'
import { fitsImage } from '../model/images/stored-image.ts'
import { isStopped } from '../model/services/stopped.ts'
import type { ReadyCheck } from '../model/warnings/health.ts'
import { RolloutCoordinator } from '../rollout/coordinator.ts'
import type { NodeReport } from '../rollout/decide.ts'
import type { ReplicaGroups } from '../rollout/groups/replica-groups.ts'
import { GroupSequencer } from '../rollout/groups/sequencer.ts'
import { KeptInstances } from '../rollout/kept.ts'
import { serveReports } from '../rollout/reports.ts'
import { trackRootErrors } from '../rollout/root-errors.ts'
import { type RolloutService, rolloutService } from '../rollout/service.ts'
import { type StandbyDeps, Standbys } from '../rollout/standbys.ts'
import { WarmUp } from '../rollout/warm-up.ts'
import { failedWarning, noRoomWarnings } from '../rollout/warnings.ts'
import type { RolloutDecision } from '../store/state/kinds/versions/rollouts.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { BalancerNode } from './balancer.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import type { ExecNode } from './exec.ts'
import type { NodeLifecycle } from './lifecycle.ts'

export interface RolloutsDeps {
  readonly config: Config
  readonly log: Logger
  readonly ids: IdSource
  readonly cluster: ClusterNode
  readonly handlers: PeerHandlerRegistry
  readonly exec: ExecNode
  readonly balancing: BalancerNode
  readonly catchUp: NodeCatchUp
  readonly groups: ReplicaGroups
  /** Not called before `start`. */
  readonly workersOf: StandbyDeps['workersOf']
  readonly commandCallOf: (fnId: string) => string | undefined
  readonly lifecycle: Pick<NodeLifecycle, 'isStopping' | 'isServing'>
}

export interface RolloutsNode extends RolloutService, Disposable {
  /** Call it after the pool has got the functions. */
  start(): void
  readyCheck(): ReadyCheck
}

const roundMs = 50
const assignMs = 1000

export function openRollouts(deps: RolloutsDeps): RolloutsNode {
  const { cluster, exec, catchUp } = deps
  const { store } = cluster
  const standbys = standbysOf(deps)
  const kept = keptInstancesOf(deps)
  const warmUp = new WarmUp(kept)
  const gather = serveReports({ ...deps, standbys, kept })
  const coordinator = new RolloutCoordinator({
    isLeader: () => store.member.lead === store.identity.nodeId,
    isPostponed: reports =>
      stopsAlone(deps) &&
      (!deps.lifecycle.isServing || reports.some(one => one.workers !== undefined)),
    gather,
    propose: (decision, route, reports) => {
      const isUntried = decision.type === 'rollout.finish' && lacksStart(deps, route, reports)
      return propose(deps, isUntried ? { ...decision, isUntried } : decision, route)
    },
    nowMs: () => performance.now(),
    sequencer: new GroupSequencer(deps.groups, () => performance.now()),
  })
  const failed = new Map<string, FnRoute>()
  let isCurrent = false
  let rounds: Disposable | undefined
  let assignedRevision: string | undefined
  const assign = () => {
    if (!isCurrent) return
    const revision = deps.balancing.revision()
    if (revision === assignedRevision) kept.assignMissing()
    else kept.assign()
    assignedRevision = revision
    warmUp.check()
  }
  const update = (fnId: string, route: FnRoute | undefined) => {
    standbys.update(fnId, route)
    coordinator.update(fnId, route)
    if (kept.update(fnId, route) && isCurrent) kept.assign(fnId)
    if (route?.rollout?.failure) failed.set(fnId, route)
    else failed.delete(fnId)
    if (coordinator.hasWork) {
      rounds ??= every(systemClock, 'rollouts', roundMs, () => coordinator.round())
    } else {
      rounds?.[Symbol.dispose]()
      rounds = undefined
    }
  }
  const rootErrors = trackRootErrors(cluster)
  exec.instanceWatch.onFirstResponse = (spec, status) => {
    rootErrors.record(spec, status)
    exec.checkStatuses.record(spec, status)
  }
  exec.instanceWatch.onStartFailed = (spec, error) => standbys.onStartFailed(spec, error)
  cluster.problems.add(() => warmUp.warnings())
  cluster.problems.add(() => noRoomWarnings(kept.withoutRoom()))
  cluster.problems.addForCluster(() => Array.from(failed.values(), failedWarning))
  const resources = new DisposableStack()
  resources.defer(() => {
    isCurrent = false
    rounds?.[Symbol.dispose]()
  })
  return {
    ...rolloutService({ ...deps, gather, rootErrors }),
    start() {
      store.routes.replay(({ fnId, after }) => update(fnId, after))
      resources.defer(store.routes.onChange(({ fnId, after }) => update(fnId, after)))
      resources.use(every(systemClock, 'keeping instances', assignMs, assign))
      const begin = () => {
        isCurrent = !resources.disposed
        contain({ operation: 'keeping instances' }, assign)
      }
      // `NodeLifecycle` reports a failure to catch up.
      if (catchUp.isSingle) begin()
      else catchUp.current.then(begin, () => undefined)
    },
    readyCheck: () => warmUp.readyCheck(),
    [Symbol.dispose]: () => resources.dispose(),
  }
}

/** Whether the new version runs in instances, and its rollout has started none. */
function lacksStart(
  { exec }: RolloutsDeps,
  route: FnRoute,
  reports: readonly NodeReport[],
): boolean {
  // A stored rollout of an older release has no version.
  if (route.rollout?.previous.version === undefined) return false
  if (exec.specs.isStatic(route) || !exec.specs.takesRequests(route)) return false
  return isStopped(route.fn) || reports.every(({ state }) => state !== 'ready')
}

/** A lone node that stops still tries new instances while it serves, but has no workers left. */
function stopsAlone({ lifecycle, balancing }: RolloutsDeps): boolean {
  return lifecycle.isStopping && balancing.balancer.isAlone
}

function standbysOf({
  cluster,
  exec,
  balancing,
  workersOf,
  commandCallOf,
}: RolloutsDeps): Standbys {
  const { store } = cluster
  const { runner, invocations, specs } = exec
  const { hostNode } = exec.driver
  return new Standbys({
    nodeId: store.identity.nodeId,
    pool: runner.pool,
    oldKeyOf: route => specs.of(route).key,
    servingSpecOf: route => invocations.specOf(route),
    async loadSpec(route) {
      await specs.fetch(route)
      await exec.volumes.copyAhead(route)
      const spec = specs.of(route)
      if (spec.nodeRange !== undefined) await hostNode.find()
      return specs.needsInstances(route) ? { ...spec, isStandby: true } : undefined
    },
    volumes: exec.volumes,
    isPortless: route => exec.docker.driver.listening.isPortless(specs.of(route)),
    workersOf,
    commandCallOf,
    canariesOf: fnId => store.versions.canariesOf(fnId),
    whyUnfit({ nodeRange, architecture }) {
      // A single node tries anyway: its daemon may emulate the image, or else says what is wrong.
      const hasDaemon = fitsImage(exec.docker.engine.architecture, architecture)
      if (!hasDaemon && !balancing.balancer.isAlone) return 'no node has a Docker daemon that fits'
      if (nodeRange === undefined || fitsNode(hostNode.version, nodeRange)) return undefined
      return `no node has a version of Node that fits ${nodeRange}`
    },
    isDraining: () => balancing.balancer.isDraining,
  })
}

function keptInstancesOf({ exec, balancing }: RolloutsDeps): KeptInstances {
  const { runner, invocations, specs } = exec
  return new KeptInstances({
    pool: runner.pool,
    isLocal: route => specs.isLocal(route),
    specOf(route) {
      const spec = specs.needsInstances(route) ? invocations.specOf(route) : undefined
      return spec && exec.volumes.admits(spec) ? spec : undefined
    },
    nodesOf: route => balancing.balancer.explain(route).seen,
    spreadPlanOf: route => balancing.balancer.spreadPlanOf(route),
    stopInstances: route => invocations.stopAllVersionsOf(route.fn.id),
    nowMs: () => performance.now(),
  })
}

async function propose(deps: RolloutsDeps, decision: RolloutDecision, { app, fn }: FnRoute) {
  const { state, store } = deps.cluster
  if (decision.type !== 'rollout.fail') {
    await state.propose(decision)
    return
  }
  const { reason } = decision.failure
  const audit = {
    ...deps.config.audit,
    atMs: Date.now(),
    actor: 'fnd',
    address: '',
    nodeId: store.identity.nodeId,
    action: 'fn.rollout-failed',
    app: app.name,
    object: fn.name,
    summary: `the previous version keeps serving: ${reason}`,
  }
  const { ok } = await state.propose({ ...decision, audit })
  if (ok) deps.log.warn({ app: app.name, fn: fn.name, fn_id: fn.id, reason }, 'a rollout failed')
}
