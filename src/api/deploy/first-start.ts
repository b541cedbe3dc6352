/**
 * A service that holds state has no trial start, because what a start writes cannot be taken back.
 * Its deploy is stored first, and then checks the real start in the same way.
 */

import { FndError } from '../../base/errors.ts'
import type { RecentTrials } from '../../model/deploys/recent-trials.ts'
import { commandsSetting } from '../../model/images/service.ts'
import { notice } from '../../model/notices.ts'
import type { App, Fn } from '../../model/objects.ts'
import { holdsState } from '../../model/services/stateful.ts'
import { isStopped } from '../../model/services/stopped.ts'
import type { StartQuery, StartResult } from '../../uptime/start-results.ts'
import { databaseNotice } from '../../volumes/outside/databases.ts'
import type { JsonResponse } from '../../wire/route.ts'
import type { AdminDeps, WithVisit } from '../admin.ts'
import { errorResponseTo } from '../errors.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import type { EnvironmentDeps } from '../objects/environment.ts'
import { fnPatch } from '../objects/validate.ts'
import { type AsFunction, type ModeDeps, neitherWarning } from './image-mode.ts'

export interface FirstStartDeps extends Pick<ModeDeps, 'recordFailedTrial'> {
  /** Undefined if no start is to be awaited. Rejects with `FndError` if the start fails. */
  readonly waitForStart: (query: StartQuery) => Promise<StartResult | undefined>
  /** Clients of earlier releases do not ask the deploy for a check, but rely on one. */
  readonly postponedTrials: RecentTrials<Postponed>
  readonly triedIds: RecentTrials<TriedIds>
}

/** A container has these in its variables, so it can be kept only if the deploy stores them. */
export interface TriedIds {
  /** Undefined if the app existed. */
  readonly appId: string | undefined
  readonly fnId: string
}

type Deps = WithVisit<AdminDeps & EnvironmentDeps & FirstStartDeps>

/** A trial start that was requested, and left to the deploy. */
export interface Postponed {
  /** Set for an image that is taken for a service, but may still be a function. */
  readonly asFunction?: AsFunction | undefined
}

export interface FirstStart extends Postponed, Pick<StartQuery, 'sinceMs' | 'signal'> {
  readonly app: App
  readonly fnId: string
  readonly isChanged: boolean
}

/** Rejects with `FndError` if the service does not start. The deploy stays stored. */
export async function checkFirstStart(
  deps: Deps,
  { app, asFunction, isChanged, fnId, ...query }: FirstStart,
): Promise<StartResult | undefined> {
  const fn = deps.state.fn(fnId)
  if (fn === undefined || !holdsState(fn) || isStopped(fn)) return undefined
  if (serviceOf(deps, fn)?.processes.web === undefined) return undefined
  const ofChange = asFunction === undefined ? 'start' : 'rollout'
  try {
    const result = await deps.waitForStart({ ...query, fn, scope: isChanged ? ofChange : 'repair' })
    if (result?.database !== undefined)
      deps.visit.addNotice(databaseNotice(`${app.name}/${fn.name}`, result.database))
    return result
  } catch (error) {
    // An image that exposes a port is meant to be a service, and its data waits for a correction.
    const failure = error instanceof FndError ? error.failure : undefined
    if (asFunction === undefined || failure?.exposed?.length !== 0) throw error
    await turnIntoFunction(deps, fn, asFunction.fn)
    const asService = [failure.reason, failure.output].filter(Boolean).join(': ')
    const warning = neitherWarning(asFunction.reason, asService).slice(0, 1000)
    deps.visit.addNotice(notice('image-mode-unknown', `warning: ${warning}`))
    return undefined
  }
}

/** Unlike a thrown error, this response gets the headers that describe the stored change. */
export function storedFailure(request: Request, error: unknown): JsonResponse<never> {
  if (!(error instanceof FndError)) throw error
  return errorResponseTo(request, error) as JsonResponse<never>
}

async function turnIntoFunction({ visit, clock }: Deps, fn: Fn, wanted: Fn): Promise<void> {
  const ofService = [commandsSetting, 'fnd.io/always-on'].filter(key => !wanted.annotations[key])
  const annotations = Object.fromEntries(ofService.map(key => [key, '']))
  const limits = { memory: wanted.memoryMb, idle_timeout: wanted.idleTimeoutS }
  const patch = fnPatch({ ...limits, annotations }, fn)
  const outcome = await visit.propose({ type: 'fn.update', id: fn.id, atMs: clock.nowMs(), patch })
  if (!outcome.ok) throw new FndError(outcome.code)
}
