/** Checks an operator's request for the volume of a replica group's member. Throws `FndError`. */

import { FndError } from '../../base/errors.ts'
import { shellWord } from '../../base/shell-word.ts'
import { irreplaceableOn, type Member, missingBeside } from '../../rollout/groups/decide.ts'
import type { NodeVolumes } from '../node-volumes.ts'
import { replaceHint } from './warnings.ts'

/** Refuses a move beside another member if a better node exists, as the leader would undo it. */
export async function checkStaysApart(
  { placement, view }: NodeVolumes,
  name: string,
  to: number,
): Promise<void> {
  if (placement.countOn(to, name) === 0 || view.get(name)?.home === to) return
  const [best = to] = await placement.nodesFor(name)
  if (placement.countOn(best, name) >= placement.countOn(to, name)) return
  const remedy =
    best === view.get(name)?.home
      ? 'add a node first, or drain its node to stop it'
      : `run: fnd volumes move ${shellWord(name)} ${best}`
  throw refusal(
    `${view.nodeText(to)} has another member of the replica group of ${name}; ${remedy}`,
  )
}

/**
 * Refuses to continue a member from its snapshot while another member has the data. `problem` says
 * why the home cannot hand the volume over.
 */
export async function checkMayUseSnapshot(
  service: NodeVolumes,
  name: string,
  problem: string,
  problemOf: ProblemOf,
): Promise<void> {
  if (!(await hasOtherCopy(service, name, problemOf))) return
  const rule = 'A member of a replica group must not return from an old snapshot'
  throw refusal(`${problem}. ${rule}; ${replaceHint(name)}`)
}

/** Returns the node on which the member gets its empty volume. */
export async function planReplacement(
  service: NodeVolumes,
  name: string,
  problemOf: ProblemOf,
): Promise<number> {
  const { placement, view, users, deps } = service
  if (placement.groupOf(name) === undefined)
    throw refusal(`${name} is in no replica group, so nothing would fill an empty volume`)
  await placement.waitForOthers(name)
  if (!(await hasOtherCopy(service, name, problemOf))) {
    const remedy = (await problemOf(name))
      ? `repair a node, or go on from the last snapshot: fnd volumes move ${shellWord(name)} <node> --force`
      : 'first bring another member up'
    throw refusal(`no other member has a volume from which ${name} could be filled; ${remedy}`)
  }
  checkIsDispensable(await deps.groups.read(users.members.of(name)), name)
  const nodes = await placement.nodesFor(name)
  const [best] = nodes
  if (best === undefined) throw refusal(`no active node can run ${name}; see fnd nodes`)
  const home = nodes.find(one => one === view.get(name)?.home) ?? best
  return placement.countOn(home, name) === placement.countOn(best, name) ? home : best
}

function checkIsDispensable(members: readonly Member[], volume: string): void {
  const needed = irreplaceableOn(members, volume)
  const { path = volume } = needed ?? members.find(one => one.volume === volume) ?? {}
  const remedy = `to replace it all the same, first run: fnd stop ${shellWord(path)}`
  if (needed !== undefined) {
    const role = needed.isPrimary ? 'the primary' : 'the only member that runs'
    throw refusal(`${path} is ${role}, and may have the newest data; ${remedy}`)
  }
  const missing = missingBeside(members, volume).map(one => one.path)
  if (missing.length > 0)
    throw refusal(`${path} is up, and the group already lacks ${missing.join(', ')}; ${remedy}`)
}

/** Resolves with why a volume cannot be used, if it cannot. */
type ProblemOf = (name: string) => Promise<string | undefined>

async function hasOtherCopy(
  { placement, view }: NodeVolumes,
  name: string,
  problemOf: ProblemOf,
): Promise<boolean> {
  const copies = placement.apartFrom(name).filter(one => !view.get(one)?.isEmptied)
  return (await Promise.all(copies.map(problemOf))).includes(undefined)
}

function refusal(detail: string): FndError {
  return new FndError('volume-refused', { detail })
}
