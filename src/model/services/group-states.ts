/** Sums up the states of services by replica group, for `fnd status` and the console. Pure. */

export interface MemberState {
  /** `app/name` */
  readonly function: string
  readonly state: string
  readonly replica_group?: string | undefined
  readonly is_primary?: boolean | undefined
}

export interface GroupState {
  /** `app/group` */
  readonly path: string
  readonly members: readonly string[]
  /** The members that are not up. */
  readonly missing: readonly string[]
  /** The members that pass the primary check; undefined if the group has none. */
  readonly primaries: readonly string[] | undefined
}

export function groupStatesOf(services: readonly MemberState[]): GroupState[] {
  const namesOf = (some: readonly MemberState[]): string[] =>
    some.map(one => one.function.slice(one.function.indexOf('/') + 1)).sort()
  const byPath = Map.groupBy(
    services.filter(one => one.replica_group !== undefined),
    one => `${one.function.split('/')[0]}/${one.replica_group}`,
  )
  return Array.from(byPath, ([path, members]) => ({
    path,
    members: namesOf(members),
    missing: namesOf(members.filter(({ state }) => state !== 'up' && state !== 'sleeping')),
    primaries: members.some(one => one.is_primary !== undefined)
      ? namesOf(members.filter(one => one.is_primary))
      : undefined,
  })).sort((a, b) => a.path.localeCompare(b.path))
}

export function primariesText(primaries: readonly string[]): string {
  if (primaries.length === 0) return 'no primary'
  if (primaries.length === 1) return `primary ${primaries[0]}`
  return `${primaries.length} primaries (${primaries.join(', ')})`
}

/** Whether the service is a member of a group in which another of `services` is up. */
export function isCovered(own: MemberState, services: readonly MemberState[]): boolean {
  const appOf = (one: MemberState): string | undefined => one.function.split('/')[0]
  const group = services.find(
    one => one.function === own.function && one.replica_group,
  )?.replica_group
  if (group === undefined) return false
  return services
    .filter(one => one.replica_group === group && appOf(one) === appOf(own))
    .some(one => one.function !== own.function && one.state === 'up')
}
