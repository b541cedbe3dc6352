/** Which functions of an app reach each other, by the settings `networks` and `outbound`. Pure. */
import type { Fn } from '../objects.ts'
import { networks as rows } from '../settings/sections/networks.ts'
import { readSettings } from '../settings/setting.ts'

/** Undefined stands for every network of the app. */
export type Networks = readonly string[] | undefined

export interface Separation {
  readonly networks?: Networks
  /** False if the function reaches nothing outside its networks. */
  readonly hasOutbound?: boolean | undefined
}

type Annotated = Pick<Fn, 'annotations'>

export function separationOf({ annotations }: Annotated): Separation {
  const { networks, hasOutbound } = readSettings(rows, annotations)
  return { ...(networks && { networks }), ...(hasOutbound === false && { hasOutbound }) }
}

/** Whether the function must not run without a firewall in its container. */
export function isSeparated({ networks, hasOutbound }: Separation): boolean {
  return networks !== undefined || hasOutbound === false
}

export function shareNetwork(a: Networks, b: Networks): boolean {
  return a === undefined || b === undefined || a.some(name => b.includes(name))
}

/** During a rollout, the clients of both versions reach a service. */
export function networksOfRoute(route: {
  readonly fn: Annotated
  readonly rollout?: { readonly previous: Annotated | undefined } | undefined
}): Networks {
  const wanted = separationOf(route.fn).networks
  const previous = separationOf(route.rollout?.previous ?? route.fn).networks
  return wanted && previous && [...new Set([...wanted, ...previous])]
}

/** Any member can become the primary, so a group is only in the networks that all of them have. */
export function networksOfGroup(members: readonly Annotated[]): Networks {
  const all = members.map(one => separationOf(one).networks)
  const [first, ...others] = all.filter(one => one !== undefined)
  return first?.filter(name => others.every(one => one.includes(name)))
}

/** `place` and `reason` say where and why containers have no firewall. */
export function describeUnenforced(fnName: string, place: string, reason: string): string {
  return (
    `the networks of ${fnName} cannot be enforced on ${place}, because ${reason}; ` +
    'remove that cause, or remove networks and outbound (in a Compose file, networks and internal)'
  )
}
