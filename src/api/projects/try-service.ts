/** Starts a service for its deploy, and switches it to Node if it works better there. */
import { FndError } from '../../base/errors.ts'
import type { Trial } from '../../exec/instances/trial.ts'
import { notice } from '../../model/warnings/notices.ts'
import type { AdminRequest } from '../access/admin-request.ts'

/** How one start has ended. Without a result or an error, nothing is known about it. */
export interface Attempt<Result extends Trial> {
  readonly result?: Result | undefined
  readonly error?: FndError
  /** The start failed in a rollout, which reports that itself while the old version serves. */
  readonly hasFailedRollout?: boolean
  /** After a failure or a 5xx response on the embedded runtime: a version of Node to try. */
  readonly node?: string | undefined
}

/** A way to start code: as a trial before the deploy is stored, or for real after that. */
export interface StartMethod<Result extends Trial> {
  start(): Promise<Attempt<Result>>
  startOnNode(first: Attempt<Result>): Promise<Attempt<Result>>
  /** Undoes what `startOnNode` has stored. */
  restoreRuntime?(): Promise<void>
}

export interface TriedService {
  /** The name of the service in notices. */
  readonly subject: string
  readonly mayUseNode: boolean
}

/** Rejects with `FndError` if the code does not start. */
export async function tryService<Result extends Trial>(
  adminRequest: Pick<AdminRequest, 'addNotice'>,
  { subject, mayUseNode }: TriedService,
  method: StartMethod<Result>,
): Promise<{ result: Result | undefined; isOnNode: boolean }> {
  const first = await method.start()
  if (mayUseNode && first.node !== undefined) {
    const second = await method.startOnNode(first)
    const status = first.result?.status
    const outcome = status ? `responds with ${status}` : 'does not start'
    const symptom = `${outcome} on the embedded runtime`
    if (rankOf(second) > rankOf(first)) {
      const message =
        `${subject} runs on Node ${first.node}, because it ${symptom}; ` +
        'pass --runtime embedded to switch back'
      adminRequest.addNotice(notice('runtime-switched', message))
      return { result: second.result, isOnNode: true }
    }
    if (first.error && second.error) throw combineFailures(first.error, second.error)
    await method.restoreRuntime?.()
    const message = `${subject} ${symptom}, and Node ${first.node} does not help`
    adminRequest.addNotice(notice('runtime-kept', message))
  }
  if (first.error) throw first.error
  return { result: first.result, isOnNode: false }
}

/** Turns the failure of a start into a value. */
export async function attemptOf<Result extends Trial>(
  start: Promise<Result | undefined>,
): Promise<Attempt<Result>> {
  try {
    const result = await start
    return { result, node: result?.node }
  } catch (error) {
    if (!(error instanceof FndError)) throw error
    return { error, node: error.failure?.node }
  }
}

/**
 * Ranks a 5xx response below a success, because frameworks catch the error of a missing runtime
 * feature and respond with 500.
 */
function rankOf({ result, error, hasFailedRollout }: Attempt<Trial>): number {
  if (error || hasFailedRollout) return 0
  return result?.status === undefined || result.status >= 500 ? 1 : 2
}

function combineFailures({ failure, message }: FndError, onNode: FndError): FndError {
  if (failure === undefined || onNode.failure === undefined) return onNode
  return new FndError(onNode.code, { message, failure: { ...failure, on_node: onNode.failure } })
}
