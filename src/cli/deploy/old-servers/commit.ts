/**
 * Deploys to servers up to 0.6.0. Those servers know no project with `is_single`, so one is sent as
 * a trial start and a deploy of its function. They also leave the switch to Node to the client.
 */

import { CliError } from '../../../base/cli-error.ts'
import { assert } from '../../../base/errors.ts'
import { commandsSetting, ownCommandOnly } from '../../../model/images/service.ts'
import type { BodyOf } from '../../../wire/client.ts'
import type { ResultOf } from '../../../wire/routes.ts'
import { type Change, sendChange } from '../../changes.ts'
import { isUnknownRoute, tooOldError } from '../../provenance.ts'
import { waitForRollouts } from '../../rollouts.ts'
import type { Session } from '../../session.ts'
import {
  type FailedDeploy,
  type ProjectResult,
  readFailure,
  readResult,
} from '../commit/response.ts'
import { skipsTrialStart } from '../plan/stateful.ts'
import type { Committed, DeployRequest, ProjectBody } from '../types.ts'
import { hasImageServices } from './features.ts'
import { commitInSteps } from './in-steps.ts'
import { fnNamedIn } from './messages.ts'
import { type Attempt, sendWithNodeSwitch, type Trouble } from './node-switch.ts'

type Trial = Partial<ResultOf<'POST /fnd/v1/trials'>>

type Stored = Change & { readonly result: ProjectResult }

export async function commitOnOldServer(
  session: Session,
  request: DeployRequest,
): Promise<Committed> {
  const { client } = session
  const isSingle = request.body.is_single
  const trial = isSingle ? await tryStart(session, request) : {}
  try {
    const { result, ...change } = await sendWithNodeSwitch(session, request, () =>
      isSingle ? sendSingle(session, request, trial) : sendProject(session, request),
    )
    return readResult(session, request, result, change)
  } catch (error) {
    const isNotFound = error instanceof CliError && error.reason === 'not-found'
    if (!(isSingle ? isNotFound && !trial.is_postponed : isUnknownRoute(error))) throw error
    if (!isSingle)
      throw tooOldError(client.url, 'for projects', 'upgrade it, or name the file of a function')
    const deployed = await commitInSteps(session, deployBodyOf(request), request.fns[0]?.content)
    return { changes: [], functions: [deployed], changed: [], rollouts: undefined, warnedFnIds: [] }
  }
}

export function openOldRelease(session: Session, request: DeployRequest, signal: AbortSignal) {
  return sendChange(session, 'POST /fnd/v1/deploys/release', {
    body: deployBodyOf(request),
    signal,
  })
}

/**
 * Trial starts add to the annotations of the uploaded functions, so these are merged in again.
 * `try_node` is dropped, because an upgraded node of the cluster must not try Node a second time.
 */
function projectBodyOf({ body, fns }: DeployRequest): ProjectBody {
  const functions = body.functions.map(({ try_node: _, ...one }, at) => ({
    ...one,
    annotations: { ...one.annotations, ...fns[at]?.annotations },
  }))
  return { ...body, functions }
}

function deployBodyOf(request: DeployRequest): BodyOf<'POST /fnd/v1/deploys'> {
  const { name: app, percent, functions } = projectBodyOf(request)
  assert(functions[0], 'the project has one function')
  const { triggers, detect: _, ...fn } = functions[0]
  return { ...fn, app, percent, has_trigger: triggers === undefined }
}

async function tryStart(session: Session, request: DeployRequest): Promise<Trial> {
  const { client, terminal } = session
  const [fn] = request.fns
  if (fn === undefined || !request.body.check || fn.imageMode === 'function') return {}
  const isUnknown = fn.imageMode === 'detect'
  if (isUnknown && !(await hasImageServices(client))) return {}
  using _ = terminal.interrupts.explain(() => 'nothing was deployed')
  const trial = await sendWithNodeSwitch<Trial>(session, request, async () => {
    const { app, host, ...fields } = deployBodyOf(request)
    // Before 0.5.0, a trial start refuses the empty digest that the deploy sends.
    const body = { ...fields, annotations: fn.annotations }
    const hosts = [host || []].flat().map(one => one.toLowerCase().replace(/\/.*/s, ''))
    const query = { app, detect: isUnknown ? 'true' : undefined, host: hosts.join() || undefined }
    const response = await client.open('POST /fnd/v1/trials', { query, body })
    // The first release has no trial starts.
    if (response.status === 404 && !isUnknown) return { result: {}, troubles: [], isStored: false }
    if (!response.ok) return { failed: await failureOf(session, response, fn.name) }
    const result = await response.json()
    const { status = 0, node, skipped } = result
    const troubles = status >= 500 || skipped ? [{ fn: fn.name, node, status }] : []
    return { result, troubles, isStored: false }
  })
  if (trial.is_service) fn.annotations[commandsSetting] = ownCommandOnly
  return isUnknown ? { ...trial, is_app: trial.is_service } : trial
}

async function sendSingle(
  session: Session,
  request: DeployRequest,
  { is_app: servesHttp, is_postponed: isPostponed, status, skipped, warning }: Trial,
): Promise<Attempt<Stored>> {
  const body = { ...deployBodyOf(request), is_app: servesHttp === true, check: isPostponed }
  const { response, ...change } = await sendChange(session, 'POST /fnd/v1/deploys', { body })
  // If the trial start was postponed, a failure of the deploy is reported as a failed start.
  const blamed = isPostponed ? body.name : undefined
  if (!response.ok) return { failed: await failureOf(session, response, blamed) }
  const deployed = await response.json()
  const functions = [isPostponed ? deployed : { ...deployed, start: { status, skipped } }]
  const result = { changes: [], functions, warnings: warning === undefined ? [] : [warning] }
  return findTroubles(session, request, { ...change, result })
}

async function sendProject(session: Session, request: DeployRequest): Promise<Attempt<Stored>> {
  const body = projectBodyOf(request)
  const { response, ...change } = await sendChange(session, 'POST /fnd/v1/projects', { body })
  if (!response.ok) return { failed: await failureOf(session, response, undefined) }
  return findTroubles(session, request, { ...change, result: await response.json() })
}

async function failureOf(
  { client }: Session,
  response: Response,
  fn: string | undefined,
): Promise<FailedDeploy> {
  const failed = await readFailure(client, response)
  if (response.status < 500) return failed
  return { ...failed, fn: failed.fn ?? fn ?? fnNamedIn(failed.error.message) }
}

/** A service that holds state shows its troubles in its real start, or in its rollout. */
async function findTroubles(
  session: Session,
  { fns }: DeployRequest,
  stored: Stored,
): Promise<Attempt<Stored>> {
  // A service that responds is restarted on Node only if it is new, so nobody depends on it.
  const troubles: Trouble[] = stored.result.functions.flatMap(({ fn, version, start = {} }) => {
    const { status = 0, node } = start
    return status < 500
      ? []
      : { fn: fn.name, status, node: version.version === 1 ? node : undefined }
  })
  if (stored.rollouts && session.flags.wait !== false && fns.some(skipsTrialStart)) {
    const { failed, rootErrors } = await waitForRollouts(session, stored.rollouts)
    troubles.push(...failed.map(({ fn, failure }) => ({ fn, node: failure?.node_version })))
    troubles.push(...rootErrors)
  }
  return { result: stored, troubles, isStored: true }
}
