/** Which services of an app are the members of a replica group. Pure. */

import { published } from '../settings/sections/published.ts'
import { type PrimaryCheck, replicas } from '../settings/sections/replicas.ts'
import { service } from '../settings/sections/service.ts'
import { volume } from '../settings/sections/volume.ts'
import { annotationKeyOf, type Setting } from '../settings/setting.ts'

/** Annotations as they are stored, which is as JSON, or as the API shows them. */
type Values = Readonly<Record<string, unknown>> | null | undefined

interface NamedFn {
  readonly name: string
  readonly annotations?: Values
}

export const replicaGroupSetting = annotationKeyOf(replicas.group)
export const primaryCheckSetting = annotationKeyOf(replicas.primaryCheck)

function textOf(annotations: Values, key: string): string | undefined {
  const value = annotations?.[key]
  if (typeof value !== 'string') return undefined
  return (/^".*"$/.test(value) ? JSON.parse(value) : value) || undefined
}

export function replicaGroupOf(annotations: Values): string | undefined {
  return textOf(annotations, replicaGroupSetting)
}

/** Undefined for a service that is in no group. */
export function primaryCheckOf(annotations: Values): PrimaryCheck | undefined {
  const text = replicaGroupOf(annotations) && textOf(annotations, primaryCheckSetting)
  return text ? replicas.primaryCheck.type.read(text) : undefined
}

/** The members of a group among the functions of one app, in the order of their names. */
export function groupMembersOf<F extends NamedFn>(group: string, fns: readonly F[]): F[] {
  return fns
    .filter(fn => replicaGroupOf(fn.annotations) === group)
    .sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** The members of each group among the functions of one app, by the name of the group. */
export function replicaGroupsOf<F extends NamedFn>(fns: readonly F[]): Map<string, F[]> {
  const groups = new Set(fns.flatMap(fn => replicaGroupOf(fn.annotations) ?? []))
  return new Map([...groups].sort().map(group => [group, groupMembersOf(group, fns)]))
}

/** A service that leaves its group still counts as a member during the rollout of that change. */
export function groupOfRoute(route: {
  readonly fn: NamedFn
  readonly rollout?: { readonly previous: { readonly annotations: Values } } | undefined
}): string | undefined {
  return replicaGroupOf(route.fn.annotations) ?? replicaGroupOf(route.rollout?.previous.annotations)
}

export function areInOneGroup(a: NamedFn, b: NamedFn): boolean {
  const group = replicaGroupOf(a.annotations)
  return group !== undefined && group === replicaGroupOf(b.annotations)
}

/** Only a volume ties a service to a node, so a member that has none gets one without paths. */
export function needsEmptyVolume(annotations: Values): boolean {
  if (!annotations?.[replicaGroupSetting]) return false
  const has = (setting: Setting): boolean =>
    !['', 'false'].includes(String(annotations[annotationKeyOf(setting)] ?? ''))
  const hasPorts =
    has(service.tcpPorts) ||
    has(published.ports) ||
    (has(service.opensAnyPort) && !has(service.runsOnce))
  return hasPorts && !has(volume.paths) && !has(volume.layout)
}

/** The warning of every command that brings members back from snapshots. */
export function restoredGroupText(app: string, group: string): string {
  return (
    `the members of the replica group ${app}/${group} get files from different instants, so ` +
    'start the group from one of them; see docs/topics/replica-groups.md#restoring'
  )
}
