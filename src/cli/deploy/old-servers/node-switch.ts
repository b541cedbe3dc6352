/** Repeats a request with Node as the runtime, for servers that do not try that themselves. */

import { runtimeSetting } from '../../../model/services/runtime.ts'
import type { Session } from '../../session.ts'
import { explainFailure, type FailedDeploy, subjectOf } from '../commit/response.ts'
import type { DeployRequest } from '../types.ts'

/** A service that did not start, or that responded with a 5xx status. */
export interface Trouble {
  readonly fn: string | undefined
  /** A version of Node to try. */
  readonly node?: string | undefined
  /** The HTTP status; absent if the service did not start. */
  readonly status?: number | undefined
}

export type Attempt<Result> =
  | { readonly failed: FailedDeploy }
  | { readonly result: Result; readonly troubles: readonly Trouble[]; readonly isStored: boolean }

/** `send` must use the present annotations of the functions. Throws `CliError` if it fails. */
export async function sendWithNodeSwitch<Result>(
  session: Session,
  request: DeployRequest,
  send: () => Promise<Attempt<Result>>,
): Promise<Result> {
  const attempt = await sendAndSwitch(session, request, send)
  if ('failed' in attempt) throw explainFailure(request, attempt.failed)
  return attempt.result
}

async function sendAndSwitch<Result>(
  session: Session,
  request: DeployRequest,
  send: () => Promise<Attempt<Result>>,
): Promise<Attempt<Result>> {
  const { terminal } = session
  const first = await send()
  const [suspect] = troublesOf(first).flatMap(({ fn: name, node, status }) => {
    const fn = request.fns.find(one => one.name === name)
    const mayUseNode = request.body.functions.some(one => one.name === name && one.try_node)
    return fn && node && mayUseNode && !fn.annotations[runtimeSetting] ? { fn, node, status } : []
  })
  if (suspect === undefined) return first
  const { fn, node, status } = suspect
  const subject = subjectOf(request, fn)
  const symptom = status === undefined ? 'does not start' : `responds with ${status}`
  terminal.note(`${subject} ${symptom} on the embedded runtime; trying Node ${node}`)
  fn.annotations[runtimeSetting] = 'node'
  // Another service of the project may need Node too.
  const second = await sendAndSwitch(session, request, send)
  const left = troublesOf(second).find(one => one.fn === fn.name)
  if (left === undefined || (status === undefined && left.status !== undefined)) {
    if ('result' in second)
      terminal.note(`${subject} runs on Node ${node}; pass --runtime embedded to switch back`)
    return second
  }
  if ('failed' in first && 'failed' in second) {
    const [failure, onNode] = [first.failed.failure, second.failed.failure]
    if (failure === undefined || onNode === undefined) return second
    return { failed: { ...second.failed, failure: { ...failure, on_node: onNode } } }
  }
  terminal.note('Node does not help; going back to the embedded runtime')
  fn.annotations[runtimeSetting] = ''
  return 'result' in first && !first.isStored ? first : send()
}

function troublesOf(attempt: Attempt<unknown>): readonly Trouble[] {
  if ('result' in attempt) return attempt.troubles
  return [{ fn: attempt.failed.fn, node: attempt.failed.failure?.node }]
}
