/** Rollouts as the API sees them: which changes get one, and how far they are. */

import type { IdSource } from '../base/ids/ids.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { ExecParts } from '../exec/parts.ts'
import { hasBegun, type Rollout, stopsFirst } from '../model/deploys/rollout.ts'
import type { Fn } from '../model/objects.ts'
import { groupOfRoute } from '../model/services/replica-groups.ts'
import { hasVolume } from '../model/volumes/volume-settings.ts'
import type { Command } from '../store/state/commands.ts'
import type { FnRoute } from '../store/state/state.ts'
import { transitionsOf } from '../store/state/transition.ts'
import type { RolloutStatus } from '../wire/versions.ts'
import { awaitsState, replacesInstances } from './affected.ts'
import type { NodeReport } from './decide.ts'
import type { ReplicaGroups } from './groups/replica-groups.ts'
import { hasServiceState, isKeptWarm } from './kept.ts'
import type { GatherReports } from './reports.ts'
import type { RootErrors } from './root-errors.ts'

const pollMs = 20

export interface RolloutService {
  /**
   * Adds the rollouts to a change. `fns` are the functions that start instances because of it, and
   * `resultIds` those whose states show its result.
   */
  plan(command: Command): { command: Command; fns: readonly Fn[]; resultIds: readonly string[] }
  /** Whether the function is a service that reports a state. */
  hasState(fnId: string): boolean
  /** Rejects with `FndError` if the cluster loses its leader. */
  waitFor(fnIds: readonly string[], signal: AbortSignal): Promise<'done' | 'failed'>
  list(appId: string): Promise<RolloutStatus[]>
  readonly rootErrors: RootErrors['list']
}

export function rolloutService(deps: {
  readonly cluster: ClusterParts
  readonly exec: ExecParts
  readonly balancing: { readonly balancer: { hasInstances(route: FnRoute): boolean } }
  readonly ids: IdSource
  readonly groups: Pick<ReplicaGroups, 'routesWith'>
  readonly gather: GatherReports
  readonly rootErrors: RootErrors
}): RolloutService {
  const { cluster, exec, balancing, ids, gather } = deps
  const { store, readBarrier } = cluster
  // Any other function has nothing to keep serving, and starts anew at its next call.
  const needsRollout = (route: FnRoute) =>
    route.rollout !== undefined ||
    exec.specs.isStatic(route) ||
    exec.specs.isService(route) ||
    balancing.balancer.hasInstances(route) ||
    (isKeptWarm(route.fn) && exec.specs.needsInstances(route))
  const rolloutsOf = (fnIds: readonly string[]) =>
    fnIds.flatMap(id => store.routes.fnById(id)?.rollout ?? [])
  return {
    plan(command) {
      const changes = transitionsOf(store, command).flatMap(({ fns }) => fns)
      const resultIds = changes.filter(awaitsState).flatMap(({ after }) => after?.fn.id ?? [])
      // The pool knows a route by its identity, so this must be the table's own object.
      const replaced = changes
        .filter(replacesInstances)
        .flatMap(({ before }) => (before && store.routes.fnById(before.fn.id)) ?? [])
      const fns = replaced.filter(needsRollout).map(({ fn }) => fn)
      const warming = changes
        .flatMap(one => (!one.before && one.after?.fn) || [])
        .filter(isKeptWarm)
      if (fns.length === 0) return { command, fns: warming, resultIds }
      const rollout = { id: ids.next(), atMs: Date.now(), fnIds: fns.map(fn => fn.id) }
      // A member that stays down is only a warning if the client sees that another one is up.
      const members = command.type === 'fn.restart' ? [] : deps.groups.routesWith(replaced)
      return {
        command: { ...command, rollout },
        fns: [...fns, ...warming],
        resultIds: [...rollout.fnIds, ...resultIds, ...members.map(({ fn }) => fn.id)],
      }
    },
    hasState(fnId) {
      const route = store.routes.fnById(fnId)
      return route !== undefined && hasServiceState(route, exec.specs)
    },
    async waitFor(fnIds, signal) {
      const isRunning = () => rolloutsOf(fnIds).some(({ failure }) => failure === undefined)
      while (isRunning() && !signal.aborted) {
        await Bun.sleep(pollMs)
        await readBarrier.linearize()
      }
      // A call to any node must now get the new version, so all of them apply the switch first.
      await gather()
      return rolloutsOf(fnIds).length === 0 ? 'done' : 'failed'
    },
    rootErrors: deps.rootErrors.list,
    async list(appId) {
      const routes = store.routes.fnsOfApp(appId)
      const gathered = await gather(appId)
      return routes.flatMap(route => statusOf(route, gathered) ?? [])
    },
  }
}

function statusOf(
  route: FnRoute,
  { reports, warming }: Awaited<ReturnType<GatherReports>>,
): RolloutStatus | undefined {
  const { app, fn, rollout } = route
  const base = { app: app.name, fn: fn.name, fn_id: fn.id, ...(rollout && { id: rollout.id }) }
  const isMember = groupOfRoute(route) !== undefined
  if (rollout === undefined) {
    // A member may take long to catch up, which must not hold up the changes of its app.
    if (isMember) return undefined
    const own = warming.filter(({ fnId }) => fnId === fn.id)
    const nodes = own.map(({ node }) => ({ id: node, state: 'starting' as const }))
    return nodes.length === 0 ? undefined : { ...base, state: 'warming', has_pause: false, nodes }
  }
  const own = reports.filter(({ fnId, id }) => fnId === fn.id && id === rollout.id)
  const volume = hasVolume(route) && { has_volume: true }
  if (rollout.failure !== undefined) {
    const { node, reason, isSkipped } = rollout.failure
    const report = own.find(one => one.node === node)
    const output = (report?.workers?.find(one => one.reason === reason) ?? report)?.output ?? ''
    const failure = { reason, output, ...(isSkipped && { is_skipped: true }) }
    return { ...base, ...volume, state: 'failed', has_pause: false, nodes: [], failure }
  }
  const isReplaced = (node: number) => rollout.steps[node] === 'replace'
  const others = own.filter(({ node, old }) => !isReplaced(node) && old === 'serving')
  return {
    ...base,
    state: 'running',
    ...volume,
    waits_for: obstacleOf(rollout, own, isMember),
    call_id: own.find(one => one.commandCall)?.commandCall,
    ...((stopsFirst(fn) || own.some(one => one.stopsFirst)) && { stops_first: true }),
    has_pause: own.some(({ node }) => isReplaced(node)) && others.length === 0,
    nodes: own.map(({ node, state }) => ({
      id: node,
      state: isReplaced(node) && state === 'starting' ? 'replacing' : state,
    })),
  }
}

function obstacleOf(
  rollout: Rollout,
  reports: readonly NodeReport[],
  isMember: boolean,
): RolloutStatus['waits_for'] {
  if (isMember && !hasBegun(rollout) && !reports.some(one => one.commandCall)) return 'group'
  const home = reports.find(one => one.home)?.home
  if (home !== undefined && !reports.some(({ node }) => node === home)) return 'home'
  if (reports.some(one => one.commandCall)) return 'command'
  return rollout.workers?.areSwitched || reports.some(one => one.hasOnlyWorkers)
    ? 'workers'
    : undefined
}
