/** Makes `fnd nodes drain` wait, because its user may switch the machine off next. */
import { CliError } from '../../../base/cli-error.ts'
import type { WireVolume } from '../../../wire/volumes.ts'
import type { Session } from '../../session.ts'
import { listVolumes } from './find.ts'
import { prepareVolumeCheck } from './users.ts'

const pollMs = 250
/** Long enough for an election, and for the leader to begin a move. */
const idleMsMax = 30_000
/** A member of a replica group leaves only while the others are up. */
const memberWaitMsMax = 900_000

/** The apps whose volumes leave the node restart on another one, where they may not work. */
export async function prepareDrainCheck(
  session: Session,
  node: number,
): Promise<() => Promise<void>> {
  const volumes = (await listVolumes(session.client)).filter(one => one.node === node)
  return prepareVolumeCheck(session, volumes, 'stored')
}

export async function waitForVolumesToLeave(
  { client, terminal }: Session,
  node: number,
): Promise<void> {
  const startMs = performance.now()
  const noted = new Set<string>()
  for (let idleMs = 0; idleMs < idleMsMax; await Bun.sleep(pollMs)) {
    const response = await client.open('GET /fnd/v1/volumes')
    const own = response.ok
      ? (await response.json()).items.filter(one => one.node === node)
      : undefined
    for (const note of own?.map(noteOf) ?? []) {
      if (!noted.has(note)) terminal.note(note)
      noted.add(note)
    }
    if (own?.every(({ state }) => state === 'parked')) return
    const mayWait = performance.now() - startMs < memberWaitMsMax
    if (!own?.some(one => one.state === 'moving' || (one.is_draining && mayWait))) idleMs += pollMs
  }
  throw new CliError('failed', `node ${node} is drained, but its volumes have not all moved`, {
    hint: `fnd keeps trying, so keep the node running and see fnd status; to give up: fnd nodes undrain ${node}`,
  })
}

function noteOf({ function: name, node, state, problem, is_draining }: WireVolume): string {
  if (state === 'parked')
    return `${name} is stopped until a node is free for it, or you run: fnd nodes undrain ${node}`
  if (is_draining) return `waiting for ${name} to move or stop, in its turn in its replica group`
  return `waiting for the volume of ${name} to move${problem ? `: ${problem}` : ''}`
}
