/**
 * Splits a deploy into steps, of which each must succeed before the next is stored. Within a step,
 * the nodes keep the start order. A function is in the latest step that its clients allow, because
 * a proxy may refuse to start until the names of its siblings exist. Pure.
 */
import {
  allServersOf,
  clientsFirst,
  dependenciesOf,
  hasVisitorPort,
  isBackEnd,
  milestoneOf,
  type OrderedFn,
  roleOf,
  serverGraphOf,
} from '../../../model/services/order.ts'
import { areInOneGroup } from '../../../model/services/replica-groups.ts'
import { hasReached, type StartStage } from '../../../model/services/waiting-start.ts'

export interface StepFn extends OrderedFn {
  readonly isNew: boolean
  readonly hasRelease: boolean
}

export interface Steps<F> {
  /** The steps before the last one, which has all other functions. */
  readonly early: readonly F[][]
  /** New services of later steps, which an early one may use without saying so. */
  readonly ahead: readonly F[]
}

export function stepsOf<F extends StepFn>(fns: readonly F[]): Steps<F> {
  const graph = serverGraphOf(fns, 'start')
  /** How many steps follow that of a function. */
  const depths = new Map<F, number>()
  // The members of a replica group share a step, because none may get ready without the others.
  const withGroup = (fn: F): F[] => fns.filter(one => one === fn || areInOneGroup(one, fn))
  const depthOf = (fn: F): number =>
    Math.max(depths.get(fn) ?? 0, Number(withGroup(fn).some(one => roleOf(one) === 'tcp')))
  for (const fn of clientsFirst(graph).flat())
    for (const server of graph.get(fn) ?? [])
      depths.set(
        server,
        Math.max(
          depthOf(server),
          depthOf(fn) + Number(withGroup(server).some(one => needsOwnStep(one, fn))),
        ),
      )
  const length = Math.max(0, ...fns.map(depthOf))
  const mayGoAhead = (fn: F): boolean => fn.isNew && needsNoTrial(fn) && isBackEnd(fn)
  return {
    early: Array.from({ length }, (_, at) => fns.filter(fn => depthOf(fn) === length - at)),
    ahead: fns.filter(fn => mayGoAhead(fn) && depthOf(fn) < length && !graph.get(fn)?.length),
  }
}

function needsOwnStep(server: StepFn, client: StepFn): boolean {
  // A job runs at the end of its step, so its clients need a later step.
  if (roleOf(server) === 'run-once') return true
  if (roleOf(client) === 'run-once') return false
  // Release commands and trial starts come before their step is stored.
  if (client.hasRelease || roleOf(client) !== 'any-port') return true
  // If the server's new version fails, the client's old one goes on serving.
  return !client.isNew && dependenciesOf(client).includes(server.name)
}

/** What a deploy has achieved while one of its steps waits. All keys are names of functions. */
export interface DeployProgress {
  readonly stored: ReadonlySet<string>
  /** The stored services that are ready, and the jobs that have run. */
  readonly done: ReadonlySet<string>
  readonly stages: ReadonlyMap<string, StartStage>
  /** The jobs that have been running for a long time. */
  readonly slowJobs?: readonly string[]
}

/**
 * The services and jobs that go on although a step has not ended, because a start or a job in that
 * step may be waiting for them. A declared dependency still holds them back.
 */
export function unblockedOf<F extends StepFn>(fns: readonly F[], progress: DeployProgress): F[] {
  const { stored, done, stages, slowJobs = [] } = progress
  const graph = serverGraphOf(fns, 'start')
  const stageOf = ({ name }: F): StartStage => (stored.has(name) && stages.get(name)) || 'starting'
  const isStalled = fns.some(fn => stageOf(fn) === 'stalled')
  // A site that is serving keeps its version until its own step, in case an earlier one fails.
  const jobs = fns.filter(fn => roleOf(fn) === 'run-once' && !done.has(fn.name))
  const mayBeReplaced = (fn: F): boolean =>
    fn.isNew || !hasVisitorPort(fn) || jobs.some(job => dependenciesOf(job).includes(fn.name))
  const isOpen = (fn: F): boolean =>
    roleOf(fn) === 'run-once'
      ? !done.has(fn.name) && !slowJobs.includes(fn.name)
      : needsNoTrial(fn) && !stored.has(fn.name) && mayBeReplaced(fn)
  const upstreamOf = (fn: F): StartStage[] =>
    Array.from(allServersOf(graph, fn), one =>
      slowJobs.includes(one.name) ? 'stalled' : stageOf(one),
    )
  // A slow migration must not bring a worker's new code early, since its old version is there.
  const mayServeJob = (fn: F): boolean =>
    fn.isNew || jobs.some(job => job === fn || allServersOf(graph, job).has(fn))
  const mayBeAwaited = (fn: F): boolean =>
    isStalled || upstreamOf(fn).includes('started') || (slowJobs.length > 0 && mayServeJob(fn))
  const mayStart = (fn: F): boolean =>
    (graph.get(fn) ?? []).every(
      one =>
        done.has(one.name) || hasReached(milestoneOf(fn, one.name), stageOf(one), upstreamOf(one)),
    )
  return fns.filter(fn => isOpen(fn) && mayBeAwaited(fn) && mayStart(fn))
}

/** Whether storing the service before its step skips no trial start and no release command. */
function needsNoTrial(fn: StepFn): boolean {
  return roleOf(fn) === 'any-port' && !fn.hasRelease
}
