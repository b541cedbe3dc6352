/** Makes `fnd nodes drain` wait, because its user may switch the machine off next. */
import { CliError } from '../../../base/cli-error.ts'
import type { Session } from '../../session.ts'

const pollMs = 250
/** Long enough for an election, and for the leader to begin a move. */
const idleMsMax = 30_000

export async function waitForVolumesToLeave(
  { client, terminal }: Session,
  node: number,
): Promise<void> {
  const named = new Set<string>()
  for (let idleMs = 0; idleMs < idleMsMax; await Bun.sleep(pollMs)) {
    const response = await client.open('GET /fnd/v1/volumes')
    // An older server has no volumes.
    if (response.status === 404) return
    const left = response.ok
      ? (await response.json()).items.filter(one => one.node === node)
      : undefined
    if (left?.length === 0) return
    for (const { function: name } of left ?? []) {
      if (!named.has(name)) terminal.note(`waiting for the volume of ${name} to move`)
      named.add(name)
    }
    if (!left?.some(({ state }) => state === 'moving')) idleMs += pollMs
  }
  throw new CliError('failed', `node ${node} is drained, but its volumes have not all moved`, {
    hint: 'fnd keeps trying, so keep the node running; fnd status shows the reason',
  })
}
