/** Acts on a 5xx response from the real start of a service that has had no trial start. */
import { CliError } from '../../../base/cli-error.ts'
import type { WireDeploy } from '../../../wire/deploys.ts'
import type { Session } from '../../session.ts'
import { rootWarning } from '../commit/start-failure.ts'
import { type Candidate, mayUseNode, runtimeKey, switchNote } from './node-switch.ts'

export interface FirstResponse {
  readonly deployed: WireDeploy
  readonly response: Response
  /** Deploys it again with the present `annotations`, and waits for the rollout. */
  readonly resend: () => Promise<WireDeploy>
}

export function warnOfResponse(
  { terminal }: Session,
  subject: string,
  { start: { status = 0 } = {} }: WireDeploy,
  { headers }: Response,
): void {
  // The rollouts that the command has followed give the same warning.
  if (status >= 500 && !headers.has('fnd-rollout-path')) terminal.note(rootWarning(subject, status))
}

/** Returns the deploy that is stored in the end. */
export async function checkFirstResponse(
  session: Session,
  candidate: Candidate,
  { deployed, response, resend }: FirstResponse,
): Promise<WireDeploy> {
  const { client, terminal } = session
  const { subject, annotations } = candidate
  const { status = 0, node } = deployed.start ?? {}
  const warn = () => warnOfResponse(session, subject, deployed, response)
  // Frameworks catch what the runtime lacks, and respond with 500. Only a new service is restarted
  // to find that out, because nobody depends on it yet.
  if (
    status < 500 ||
    node === undefined ||
    deployed.version.version !== 1 ||
    !mayUseNode(candidate)
  ) {
    warn()
    return deployed
  }
  terminal.note(`${subject} responds with ${status} on the embedded runtime; trying Node ${node}`)
  if (client.deploy !== undefined) client.deploy.hasRootWarning = true
  annotations[runtimeKey] = 'node'
  const onNode = await resend().catch(error => {
    if (!(error instanceof CliError)) throw error
  })
  const fnId = deployed.fn.id
  const rollouts = await client.request('GET /fnd/v1/fns/:fn_id/rollouts', { fn_id: fnId })
  if (onNode !== undefined && !rollouts.root_errors?.some(one => one.fn_id === fnId)) {
    terminal.note(switchNote(subject, node))
    return onNode
  }
  annotations[runtimeKey] = ''
  warn()
  return resend()
}
