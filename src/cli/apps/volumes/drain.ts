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
  const noted = new Set<string>()
  for (let idleMs = 0; idleMs < idleMsMax; await Bun.sleep(pollMs)) {
    const response = await client.open('GET /fnd/v1/volumes')
    // An older server has no volumes.
    if (response.status === 404) return
    const left = response.ok
      ? (await response.json()).items.filter(one => one.node === node)
      : undefined
    if (left?.length === 0) return
    for (const { function: name, problem } of left ?? []) {
      const note = `waiting for the volume of ${name} to move${problem ? `: ${problem}` : ''}`
      if (!noted.has(note)) terminal.note(note)
      noted.add(note)
    }
    if (!left?.some(({ state }) => state === 'moving')) idleMs += pollMs
  }
  throw new CliError('failed', `node ${node} is drained, but its volumes have not all moved`, {
    hint: `fnd keeps trying, so keep the node running and see fnd status; to give up: fnd nodes undrain ${node}`,
  })
}
