/** The replica groups whose name leads to their primary. Pure. */

import { aliasesOf, hasPrivatePorts, opensAnyPort, tcpPortsOf } from '../network/private-ports.ts'
import { type Networks, networksOfGroup } from '../network/separation.ts'
import type { Fn } from '../objects.ts'
import { primaryCheckOf, replicaGroupsOf } from './replica-groups.ts'

export interface NamedGroup {
  /** Takes the place of a function's id as the destination of a connection. */
  readonly id: string
  readonly name: string
  /** The members that can be the primary. */
  readonly memberIds: readonly string[]
  readonly tcpPorts: readonly number[]
  readonly opensAnyPort: boolean
  readonly networks: Networks
}

export function groupIdOf(appId: string, name: string): string {
  return `${appId}/${name}`
}

export function canBePrimary(fn: Pick<Fn, 'annotations'>): boolean {
  return primaryCheckOf(fn.annotations) !== undefined && hasPrivatePorts(fn)
}

/** Returns the function that has this name or alias. A replica group then does not get the name. */
export function ownerOfName(name: string, fns: readonly Fn[]): Fn | undefined {
  return fns.find(fn => fn.name.toLowerCase() === name || aliasesOf(fn).includes(name))
}

/** `fns` are all functions of the app. */
export function namedGroupsOf(appId: string, fns: readonly Fn[]): NamedGroup[] {
  return [...replicaGroupsOf(fns.filter(canBePrimary))]
    .filter(([name]) => ownerOfName(name, fns) === undefined)
    .map(([name, members]) => ({
      id: groupIdOf(appId, name),
      name,
      memberIds: members.map(({ id }) => id),
      tcpPorts: [...new Set(members.flatMap(tcpPortsOf))],
      opensAnyPort: members.some(opensAnyPort),
      networks: networksOfGroup(members),
    }))
}
