/** Sends a project. The server tries its code, stores it, and checks the real starts. */

import { sendChange, unansweredText } from '../../changes.ts'
import { withRolloutFailure } from '../../outcome/rollouts.ts'
import type { Session } from '../../session.ts'
import { skipsTrialStart } from '../plan/stateful.ts'
import type { Committed, DeployRequest } from '../types.ts'
import { explainFailure, readFailure, readResult } from './response.ts'

/** Returns before the rollouts have ended. Throws `CliError` if code does not start. */
export async function commit(session: Session, request: DeployRequest): Promise<Committed> {
  const { client } = session
  const { fns, sent } = request
  // A service that has finished since an earlier step must not run twice in one deploy.
  const functions = request.body.functions.map(fn =>
    sent?.has(fn.name) ? { ...fn, keep_finished: true } : fn,
  )
  const body = { ...request.body, functions }
  for (const { name } of fns) sent?.set(name, sent.get(name))
  const isChecked = body.check === true && !body.dry_run
  const interruption =
    isChecked && !fns.some(skipsTrialStart)
      ? 'nothing was deployed, unless the trial start had just ended; fnd audit shows that'
      : unansweredText
  const { response, ...change } = await sendChange(
    session,
    'POST /fnd/v1/projects',
    { body },
    () => interruption,
  )
  if (response.ok) {
    const result = await client.read(response)
    for (const { fn, version } of result.functions) sent?.set(fn.name, version.version)
    return readResult(session, request, result, change)
  }
  const failed = await readFailure(client, response)
  const error = explainFailure(request, failed)
  const fnId = fns.find(({ name }) => name === failed.fn)?.storedId
  throw failed.isStored && fnId ? await withRolloutFailure(client, fnId, error) : error
}
