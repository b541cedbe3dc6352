/** Chooses the snapshots to which the volumes of an app go back. Pure. */

import { CliError } from '../../../../base/cli-error.ts'
import { shellWord } from '../../../../base/shell-word.ts'
import { ageText } from '../../../../volumes/messages/texts.ts'
import type { WireDeployRecord } from '../../../../wire/versions.ts'
import type { WireVolume, WireVolumeSnapshot } from '../../../../wire/volumes.ts'

export interface History {
  readonly volume: WireVolume
  /** Oldest first. */
  readonly snapshots: readonly WireVolumeSnapshot[]
}

export interface Target {
  readonly volume: WireVolume
  readonly snapshot: WireVolumeSnapshot
}

export interface RestorePlan {
  readonly targets: readonly Target[]
  readonly warnings: readonly string[]
}

/** Throws `CliError` unless every volume that existed then can go back. */
export function planBeforeDeploy(
  app: string,
  histories: readonly History[],
  record: Pick<WireDeployRecord, 'number' | 'created_at' | 'snapshots'>,
): RestorePlan {
  const deploy = `deploy ${record.number}`
  const targets: Target[] = []
  const substitutes: Target[] = []
  const problems: string[] = []
  const warnings = record.snapshots
    .filter(({ volume_id }) => !histories.some(({ volume }) => volume.storage?.id === volume_id))
    .map(({ volume }) => `the volume ${volume} has been deleted or merged since ${deploy}`)
  for (const { volume, snapshots } of histories) {
    const name = volume.function
    const taken = record.snapshots.find(({ volume_id }) => volume_id === volume.storage?.id)
    // Only a volume that a service mounts has a limit. A leftover one may be on a lost node.
    if (volume.bytes_max === null && (!taken || volume.state === 'unavailable')) {
      warnings.push(`${name} is not in use, and stays as it is`)
      continue
    }
    const snapshot = snapshots.find(({ number }) => number === taken?.number)
    const older = snapshots.findLast(({ created_at }) => created_at < record.created_at)
    if (snapshot) targets.push({ volume, snapshot })
    else if (taken) problems.push(`snapshot ${taken.number} of ${name} is no longer kept`)
    else if (older) problems.push(`${deploy} took no snapshot of ${name}`)
    else warnings.push(`${name} has no snapshot from before ${deploy}, and stays as it is`)
    if (!snapshot && older) substitutes.push({ volume, snapshot: older })
  }
  if (problems.length === 0 && targets.length > 0) return { targets, warnings }
  const reason =
    record.snapshots.length === 0
      ? `${deploy} has no snapshots; fnd takes them only before a job or release command`
      : [...problems, ...warnings].join('; ')
  const hint = alternativeHint(app, targets, substitutes, Date.parse(record.created_at))
  throw new CliError('not-found', `nothing was restored: ${reason}`, { hint })
}

function alternativeHint(
  app: string,
  exact: readonly Target[],
  older: readonly Target[],
  deployMs: number,
): string {
  if (older.length === 0) return 'older data is only in backups; see: fnd restore --help'
  const age = ageText(deployMs - Math.min(...older.map(one => Date.parse(one.snapshot.created_at))))
  return (
    `the nearest snapshots are from up to ${age} before the deploy, and may not be from one ` +
    `instant; to go back to them, run: ${restoreCommand(app, [...exact, ...older])}`
  )
}

/** `numbers` is keyed by the names of volumes without their app. Throws `CliError`. */
export function planNumbered(
  app: string,
  histories: readonly History[],
  numbers: ReadonlyMap<string, number>,
): RestorePlan {
  const targets = Array.from(numbers, ([short, number]): Target => {
    const name = `${app}/${short}`
    const history = histories.find(({ volume }) => volume.function === name)
    if (history === undefined)
      throw new CliError('not-found', `there is no volume ${name}`, { hint: 'see: fnd volumes' })
    return { volume: history.volume, snapshot: requireSnapshot(name, history.snapshots, number) }
  })
  const others = histories.filter(({ volume }) => !targets.some(one => one.volume === volume))
  return { targets, warnings: others.map(({ volume }) => `${volume.function} stays as it is`) }
}

export function requireSnapshot(
  name: string,
  snapshots: readonly WireVolumeSnapshot[],
  number: number,
): WireVolumeSnapshot {
  const found = snapshots.find(one => one.number === number)
  if (found !== undefined) return found
  const hint = `list them with: fnd volumes snapshots ${shellWord(name)}`
  throw new CliError('not-found', `${name} has no snapshot ${number}`, { hint })
}

export function restoreCommand(app: string, targets: readonly Target[]): string {
  const pairs = targets.map(
    ({ volume, snapshot }) => `${volume.function.slice(app.length + 1)}=${snapshot.number}`,
  )
  return `fnd volumes restore ${shellWord(app)} --snapshots ${shellWord(pairs.join())}`
}

/**
 * Finds the files from before an earlier restore of the same snapshot, among the snapshots since
 * the app has stopped. When a restore is repeated after a failure, only those fit the others.
 */
export function findEarlierUndoPoint(
  snapshots: readonly WireVolumeSnapshot[],
  target: WireVolumeSnapshot,
): WireVolumeSnapshot | undefined {
  const at = snapshots.findLastIndex(one => !['periodic', 'manual', 'move'].includes(one.reason))
  const [saved, restored] = [snapshots[at - 1], snapshots[at]]
  if (saved?.reason !== 'restore' || restored?.reason !== 'restore') return undefined
  const isSame = target.content_id !== undefined && restored.content_id === target.content_id
  if (!isSame || saved.created_at !== restored.created_at) return undefined
  return findEarlierUndoPoint(snapshots.slice(0, at - 1), target) ?? saved
}

/** Whether a rollback took the service back over a deploy that the restored data precedes. */
export function isRolledBackFor(
  fn: string,
  records: readonly WireDeployRecord[],
  targets: readonly Target[],
  servingVersion = 0,
): boolean {
  // The rollback of a failed deploy saves no release, so only the versions show it.
  const [newest] = records
  const stored = newest?.functions.find(({ name }) => name === fn)?.version ?? Infinity
  if (newest?.kind === 'unfinished' && stored < servingVersion)
    return targets.every(target => precedes(target, newest))
  for (const { app_changed, functions, undoes, undone_by } of records) {
    const isChanged = app_changed || functions.some(one => one.name === fn && one.changed)
    if (!isChanged || undone_by !== null) continue
    if (undoes === null) return false
    const undone = records.find(({ number }) => number === undoes)
    if (undone && targets.every(target => precedes(target, undone))) return true
  }
  return false
}

function precedes({ volume, snapshot }: Target, deploy: WireDeployRecord): boolean {
  const taken = deploy.snapshots.find(({ volume_id }) => volume_id === volume.storage?.id)
  return taken ? snapshot.number <= taken.number : snapshot.created_at < deploy.created_at
}
