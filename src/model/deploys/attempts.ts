/** Decides which deploys a rollback undoes, if any of them have failed. Pure. */

import * as is from '../../base/shape.ts'
import { type DeployRecord, hasFailed, isInEffect, lastEffectiveOf } from './record.ts'

export const deployAttemptsSince = 12

/** A deploy that has begun, and has not reported its success. It may have no record. */
export type DeployAttempt = is.Fields<typeof attemptShape>
export const attemptShape = {
  /** The deploy's lock and its record get the same ID. */
  id: is.text,
  atMs: is.count,
  author: is.text,
}

/**
 * What the deploys after `record` found of its versions. `unserved`: one never served, or the user
 * has taken it back. `replaced`: the user has switched a service to a third version.
 */
export type FateOf = (
  record: DeployRecord,
  later: readonly DeployRecord[],
) => 'served' | 'unserved' | 'replaced'

/**
 * Returns `last` with the failed deploys right before it, newest first. Undoing `last` alone would
 * leave what they have stored in place.
 */
export function withFailedTries(
  records: readonly DeployRecord[],
  last: DeployRecord,
  fateOf: FateOf,
): DeployRecord[] {
  const group = [last]
  for (const record of records.filter(one => one.number < last.number && isInEffect(one))) {
    const fate = fateOf(record, group)
    // Going back to before this deploy would bring back a version that the user has given up.
    if (fate === 'replaced') break
    // A deploy that has stored everything and failed only its checks may have been repaired by
    // hand, and have served well since. It therefore goes only with a repeat that changed nothing.
    const isRepeat = (one: DeployRecord): boolean => one.changed.length === 0 && !one.isAttempt
    const isRepeated = record.hasFailed && (isRepeat(record) || group.every(isRepeat))
    if (!(record.isAttempt || isRepeated || fate === 'unserved')) break
    group.push(record)
  }
  return group
}

/**
 * The deploys that a rollback of the app undoes, newest first. `fnd deploy || fnd rollback` must
 * not take back a good release, so there are none if `attempt` has stored nothing, or if another
 * deploy has followed it.
 */
export function rollbackTargetsOf(
  records: readonly DeployRecord[],
  attempt: DeployAttempt | undefined,
  fateOf: FateOf,
): DeployRecord[] {
  const groupOf = (last?: DeployRecord) => (last ? withFailedTries(records, last, fateOf) : [])
  if (attempt === undefined)
    return groupOf(records[0]?.isAttempt ? records[0] : lastEffectiveOf(records))
  const newest = records.find(isInEffect)
  if (newest?.id === attempt.id) return groupOf(newest)
  // A deploy that the user has gone back to from a good one is no longer a recent failure.
  const isGoodAndLater = (one: DeployRecord): boolean =>
    one.number > (newest?.number ?? 0) && !one.undoes && !hasFailed(one)
  const failed = newest && hasFailed(newest) && !records.some(isGoodAndLater) ? groupOf(newest) : []
  // The attempt has rolled itself back, which leaves the failures before it.
  if (records.some(one => one.id === attempt.id && one.undoneBy)) return failed
  // Failures in a row that have changed nothing need only one rollback.
  return failed.every(one => one.changed.length === 0) ? failed : []
}
