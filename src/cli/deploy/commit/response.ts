/** Reads the server's response to a deploy, and words its warnings and its failure. */

import { CliError } from '../../../base/cli-error.ts'
import type { StartFailure } from '../../../base/errors.ts'
import { tryParseJson } from '../../../base/parse/json-text.ts'
import { fieldsOf } from '../../../base/shape.ts'
import { nounOf } from '../../../model/fn-noun.ts'
import { roleOf } from '../../../model/services/order.ts'
import { isStartFailure } from '../../../model/services/start-failure.ts'
import type { ResultOf } from '../../../wire/routes.ts'
import type { FndClient } from '../../client.ts'
import { hasCode } from '../../connection/server-errors.ts'
import { kindOfUpload } from '../../fn-kinds.ts'
import { volumePathsOf } from '../../objects.ts'
import type { Change } from '../../outcome/rollouts.ts'
import { rootWarning } from '../../output/start-text.ts'
import type { Session } from '../../session.ts'
import { pathConflictError } from '../plan/conflicts.ts'
import { wantsNode } from '../plan/runtime.ts'
import { ownSecretCommand } from '../plan/secrets.ts'
import { deployedFrom } from '../report/deployed.ts'
import type { Committed, DeployRequest, UploadedFn } from '../types.ts'
import { functionFailure, serviceFailure, storedText, withMisfits } from './start-failure.ts'

export type ProjectResult = ResultOf<'POST /fnd/v1/projects'>

export function readResult(
  { client, terminal }: Session,
  { body }: DeployRequest,
  { changes, functions, warnings = [] }: ProjectResult,
  change: Change,
): Committed {
  for (const text of warnings) terminal.note(`warning: ${text}`)
  const warnedFnIds: string[] = []
  for (const { app, fn, start: { status = 0, skipped } = {} } of functions) {
    const label = body.is_single ? '' : `${fn.name}: `
    if (skipped !== undefined) terminal.note(`${label}skipped the trial start: ${skipped}`)
    if (status < 500) continue
    terminal.note(rootWarning(body.is_single ? 'the service' : `${app.name}/${fn.name}`, status))
    warnedFnIds.push(fn.id)
  }
  const deployed = functions.map(one => deployedFrom(client, one))
  return { ...change, changes, functions: deployed, warnedFnIds }
}

export interface FailedDeploy {
  readonly error: CliError
  /** The name of the function that did not start. */
  readonly fn: string | undefined
  readonly failure: StartFailure | undefined
  /** Whether the deploy is stored, because the failed start was that of a service with state. */
  readonly isStored: boolean
}

export async function readFailure(client: FndClient, response: Response): Promise<FailedDeploy> {
  const text = await response.text()
  // The text may be a proxy's error page.
  const { fn, failure } = fieldsOf(tryParseJson(text))
  return {
    error: await client.failure(new Response(text, response)),
    fn: response.status >= 500 && typeof fn === 'string' ? fn : undefined,
    failure: isStartFailure(failure) ? failure : undefined,
    isStored: response.headers.has('fnd-changed-fns'),
  }
}

export function explainFailure(request: DeployRequest, failed: FailedDeploy): CliError {
  const { body, fns } = request
  const { error } = failed
  if (body.is_single && hasCode(error, 'trigger-source-exists'))
    return pathConflictError(body.name, error)
  const fn = fns.find(({ name }) => name === failed.fn)
  if (fn === undefined) return error
  return explainStart(request, fn, failed).with({ failedFn: `${body.name}/${fn.name}` })
}

function explainStart(request: DeployRequest, fn: UploadedFn, failed: FailedDeploy): CliError {
  const { body } = request
  const { error, failure, isStored } = failed
  const secretAdvice = isStored ? ownSecretCommand(body.name, fn.name) : fn.secretAdvice
  const isSurelyService = roleOf(fn) === 'any-port'
  const context = {
    secretAdvice,
    isSurelyService,
    volumes: volumePathsOf({ ...fn.stored, ...fn.annotations }),
  }
  const subject = subjectOf(request, fn)
  const { omitted = [], misfits = [] } = fn.content ?? {}
  if (failure !== undefined) {
    const start = {
      ...context,
      failure,
      needsNode: wantsNode(fn),
      isStored,
      omitted,
      code: error.code,
    }
    return withMisfits(serviceFailure(subject, start), misfits)
  }
  if (isStored) return new CliError('failed', `${error.message}\n${storedText}`, { cause: error })
  // The hints for a function would mislead if the image is not a function.
  if (body.is_single && fn.imageMode === 'detect') return error
  return withMisfits(functionFailure(subject, error, context), misfits)
}

/** What messages call the function. */
export function subjectOf({ body }: DeployRequest, fn: UploadedFn): string {
  if (!body.is_single) return `${nounOf(kindOfUpload(fn))} ${fn.name}`
  return !fn.content || fn.content.manifest.kind === 'service' ? 'the service' : 'the code'
}
