/** Tells the versions that serve from those that are stored. Pure. */
import type { RolloutStatus, WireVersion } from '../../wire/versions.ts'

/** Until a rollout succeeds, the version that it replaces has the current one's share. */
export function servedShares<V extends Pick<WireVersion, 'version' | 'current' | 'percent'>>(
  versions: readonly V[],
  rollout: Pick<RolloutStatus, 'state' | 'serving_version'> | undefined,
): ReadonlyMap<number, number> {
  const former = rollout?.state === 'warming' ? undefined : rollout?.serving_version
  const shares = new Map<number, number>()
  for (const { version, current, percent } of versions) {
    const serving = current ? (former ?? version) : version
    if (percent > 0) shares.set(serving, (shares.get(serving) ?? 0) + percent)
  }
  return shares
}
