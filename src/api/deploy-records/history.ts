/** Reads from the state which deploys a rollback concerns. */

import {
  type DeployAttempt,
  type FateOf,
  rollbackTargetsOf,
  withFailedTries,
} from '../../model/deploys/attempts.ts'
import { hasNewVersion } from '../../model/deploys/combine.ts'
import {
  type DeployRecord,
  hasFailed,
  isInEffect,
  type RecordedChange,
  type RecordedFn,
} from '../../model/deploys/record.ts'
import type { Fn } from '../../model/objects.ts'
import type { Reads } from '../../store/state/state.ts'

/** Newest first. */
export function readRollbackTargets(
  state: Reads,
  appId: string,
  attempt: DeployAttempt | undefined,
): DeployRecord[] {
  return rollbackTargetsOf(state.deployRecords(appId), attempt, fatesIn(state, appId))
}

export function readWithFailedTries(
  state: Reads,
  appId: string,
  last: DeployRecord,
): DeployRecord[] {
  return withFailedTries(state.deployRecords(appId), last, fatesIn(state, appId))
}

/** Whether the function's latest change comes from this attempt, or from its failed tries. */
export function isChangedBy(state: Reads, { appId, name }: Fn, { id }: DeployAttempt): boolean {
  const records = state.deployRecords(appId).filter(isInEffect)
  const own = records.find(one => one.id === id)
  const latest = records.find(one => one.changed.includes(name))
  if (own === undefined) return false
  return readWithFailedTries(state, appId, own).some(one => one.number === latest?.number)
}

/** Whether a deploy that follows now is the repeat of a failed one. */
export function hasLastFailed(state: Reads, appId: string): boolean {
  const last = state.deployRecords(appId).find(isInEffect)
  if (last === undefined) return false
  // The repeat has begun a failed rollout again, so it is running by now.
  const isRollingOut = ({ after }: RecordedChange<RecordedFn>) =>
    after && state.rollout(after.fn.id)
  return hasFailed(last) || state.deployChanges(appId, last.number).fns.some(isRollingOut)
}

/** This needs no report of a client, so it also works for the records of older releases. */
function fatesIn(state: Reads, appId: string): FateOf {
  const fnsOf = ({ number }: DeployRecord) => state.deployChanges(appId, number).fns
  return (record, later) => {
    const found = later.toReversed().flatMap(fnsOf)
    const changes = fnsOf(record).flatMap(({ before, after }) => {
      if (!before || !after) return []
      return { before, after, next: found.find(one => one.before?.fn.id === after.fn.id)?.before }
    })
    if (changes.some(one => isReplaced(one, later))) return 'replaced'
    return changes.some(one => isUnserved(state, record, one)) ? 'unserved' : 'served'
  }
}

/** A deploy's change of a function. `next` is what the first later deploy that changed it found. */
interface FollowedChange {
  readonly before: RecordedFn
  readonly after: RecordedFn
  readonly next: RecordedFn | undefined
}

function isReplaced(
  { before, after, next }: FollowedChange,
  [newest]: readonly DeployRecord[],
): boolean {
  const version = next?.version ?? newest?.versions[after.fn.name] ?? after.version
  return hasNewVersion(before, after) && ![after.version, before.servedVersion].includes(version)
}

function isUnserved(
  state: Reads,
  record: DeployRecord,
  { before, after, next }: FollowedChange,
): boolean {
  // A repeat makes no new version, but tries that of the failed deploy again.
  if (!hasNewVersion(before, after) && before.servedVersion === before.version) return false
  // The user has taken this service back by itself, as the failed deploy has advised.
  const now = state.fn(after.fn.id)
  const version = next?.version ?? (now && state.currentVersion(now).number)
  if (record.hasFailed && version !== undefined && version < after.version) return true
  // The versions of a stopped service have never served either, although their deploys passed.
  const mayHaveFailed = next?.rollout !== undefined || record.hasFailed === true
  if (next)
    return mayHaveFailed && next.version === after.version && next.servedVersion !== next.version
  const { failure, previous } = state.rollout(after.fn.id) ?? {}
  return failure !== undefined && previous?.version === before.servedVersion
}
