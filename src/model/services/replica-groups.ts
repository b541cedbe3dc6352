/** Which services of an app are the members of a replica group. Pure. */

import { annotationKeyOf } from '../setting.ts'
import { type PrimaryCheck, replicas } from '../setting-sections/replicas.ts'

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
