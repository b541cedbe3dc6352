/**
 * The adapter for `POST /fnd/v1/deploys`. That route matches the trigger by its path, and takes the
 * function for changed, so the release command and the trial start run in every deploy.
 */

import type { BodyOf } from '../../../wire/client.ts'
import type { WireDeploy } from '../../../wire/deploys.ts'
import type { RouteResponse } from '../../client.ts'
import { fnFieldsFrom } from '../../flags/function-options.ts'
import { hasCode } from '../../server-errors.ts'
import type { Session } from '../../session.ts'
import { percentOf } from '../flags/code-options.ts'
import { hostFieldsFrom } from '../flags/hosts.ts'
import { digestKey, pathConflictError } from '../plan/conflicts.ts'
import { deployedFrom } from '../report/deployed.ts'
import type { DeployRequest, NamedOptions, UploadedFn } from '../types.ts'
import { checkFirstResponse } from './first-response.ts'
import { sendTrial, type Trial, tryStart } from './node-switch.ts'

export function functionRequest(
  session: Session,
  fn: UploadedFn,
  options: NamedOptions,
): DeployRequest {
  const { client } = session
  const { app, path } = options
  let trial: Trial = {}
  const bodyOf = (isApp = trial.isApp === true): BodyOf<'POST /fnd/v1/deploys'> => ({
    ...fnFieldsFrom(options),
    ...hostFieldsFrom(options),
    app,
    name: fn.name,
    image: fn.image,
    // An empty value removes the digest of the previous image.
    annotations: { [digestKey]: '', ...fn.annotations },
    percent: percentOf(options),
    is_app: isApp,
    has_trigger: options.trigger,
    ...(path !== undefined && { source: path.replace(/^\/*/, '/') }),
    ...(trial.isPostponed && { check: true }),
  })
  const send = () => client.open('POST /fnd/v1/deploys', { body: bodyOf() })
  const read = async (response: RouteResponse<'POST /fnd/v1/deploys'>): Promise<WireDeploy> => {
    if (response.ok) return response.json()
    const failure = await client.failure(response)
    throw hasCode(failure, 'trigger-source-exists') ? pathConflictError(app, failure) : failure
  }
  return {
    app,
    fns: [fn],
    openReleaseCommands: signal =>
      client.open('POST /fnd/v1/deploys/release', {
        body: bodyOf(fn.imageMode === 'service'),
        signal,
      }),
    async tryStart() {
      if (options.check && fn.imageMode !== 'function') trial = await tryStart(session, fn, options)
    },
    async commit() {
      // If the trial start was postponed, the deploy fails as that would have.
      const candidate = trial.isPostponed ? { ...fn, subject: 'the service' } : undefined
      const response = await sendTrial(session, { send, blame: () => candidate })
      if (response.status === 404 && candidate === undefined) {
        const { commitInSteps } = await import('./in-steps.ts')
        return { response, changes: [], functions: [await commitInSteps(client, fn, options)] }
      }
      const deployed = await read(response)
      const first = { deployed, response, resend: () => send().then(read) }
      const final = candidate ? await checkFirstResponse(session, candidate, first) : deployed
      return { response, changes: [], functions: [deployedFrom(client, final)] }
    },
  }
}
