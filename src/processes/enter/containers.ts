/** Finds the container that serves a service, on this node or on another. */
import { FndError } from '../../base/errors.ts'
import type { ServiceContainer } from '../../exec/docker/enter/service-container.ts'
import { served } from '../../model/deploys/rollout.ts'
import { imageServiceOf, runsOnce } from '../../model/images/service.ts'
import { isFinished } from '../../model/services/finished.ts'
import { isStopped } from '../../model/services/stopped.ts'
import type { FnRoute } from '../../store/state/state.ts'
import { type ContainersRequest, containersMethod } from '../one-off/methods.ts'
import type { ProcessesDeps } from '../types.ts'
import { bestOf, type Candidate } from './choose.ts'

export type ContainersDeps = Pick<ProcessesDeps, 'cluster' | 'exec' | 'isDraining'>

export interface Located {
  readonly best: (Candidate & { readonly node: number }) | undefined
  /** The nodes that did not respond, or are too old for `fnd enter`. */
  readonly missing: readonly number[]
}

/** Returns an error if the service cannot have a container to enter, however long one waits. */
export function refusalOf(route: FnRoute): FndError | undefined {
  const { fn } = served(route)
  const name = `${route.app.name}/${fn.name}`
  const useExec = `use: fnd exec ${name} -- <command>`
  if (imageServiceOf(fn) === undefined) {
    const detail = fn.image.startsWith('bundle:')
      ? `${name} does not run from an image. To run a command with its code and config, ${useExec}`
      : `${name} is the image of a function, which runs no commands`
    return new FndError('enter-no-container', { detail })
  }
  const notRunning = (state: string): FndError =>
    new FndError('enter-no-container', {
      detail: `${name} ${state}. To run the command in a new container, ${useExec}`,
    })
  if (runsOnce(fn)) return notRunning('is a job, which runs only during a deploy')
  if (isStopped(route.fn)) return notRunning('is stopped')
  return isFinished(route.fn) ? notRunning('has finished') : undefined
}

export function notRunningError({ app, fn }: FnRoute, missing: readonly number[] = []): FndError {
  const name = `${app.name}/${fn.name}`
  const detail =
    missing.length > 0
      ? `${name} may run on node ${missing.join(' or ')}, which does not respond; see: fnd nodes`
      : `${name} is not up. See why with: fnd fns show ${name}, or start a new container with: fnd exec ${name} -- <command>`
  return new FndError('enter-not-running', { detail })
}

/** The best container on this node. A worker counts only if the service has nothing but workers. */
export async function findHere(
  { exec, isDraining }: ContainersDeps,
  route: FnRoute,
): Promise<(Candidate & { readonly found: ServiceContainer }) | undefined> {
  if (refusalOf(route) !== undefined) return undefined
  const all = await exec.docker.driver.withServices(async one => one.containersOf(route.fn.id))
  const { key } = exec.invocations.specOf(route)
  const hasWeb = exec.specs.takesRequests(route)
  const serving = all.filter(({ spec, container }) => {
    if (container.exit !== undefined || container.wasAskedToStop) return false
    return hasWeb ? spec.purpose === 'instance' && spec.key === key : spec.purpose === 'worker'
  })
  const isLeaving = isDraining()
  return bestOf(
    serving.map(found => {
      return { found, isReady: found.isReady, isLeaving, createdMs: found.container.createdMs }
    }),
  )
}

/** Responds to `containersMethod`. */
export async function reportHere(
  deps: ContainersDeps,
  { fnId, startsOn }: ContainersRequest,
): Promise<Candidate[]> {
  const route = deps.cluster.store.routes.fnById(fnId)
  if (route === undefined) return []
  const best = await findHere(deps, route)
  if (best === undefined && startsOn === deps.cluster.nodeId) startIfIdle(deps, route)
  if (best === undefined) return []
  return [{ isReady: best.isReady, isLeaving: best.isLeaving, createdMs: best.createdMs }]
}

export async function locate(deps: ContainersDeps, request: ContainersRequest): Promise<Located> {
  const { peers, nodeId } = deps.cluster
  const { responses, missing } = await containersMethod.gather(peers, request)
  const all = [{ node: nodeId, value: await reportHere(deps, request) }, ...responses]
  const best = bestOf(all.flatMap(({ node, value }) => value.map(one => ({ ...one, node }))))
  return { best, missing }
}

/** Starts a service that has scaled to zero, as a request would. */
export function startIfIdle({ exec, isDraining }: ContainersDeps, route: FnRoute): void {
  const isChanging = route.rollout !== undefined && route.rollout.failure === undefined
  if (isChanging || isDraining() || !exec.specs.needsInstances(route)) return
  if (exec.volumes.admits(exec.invocations.specOf(route))) exec.invocations.prewarm(route, 1)
}
