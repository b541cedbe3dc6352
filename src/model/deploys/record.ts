/** The record of one deploy of an app, and what a rollback needs to undo it. Pure. */

import * as is from '../../base/shape.ts'
import type { App, Fn, Trigger } from '../objects.ts'
import type { Rollout } from './rollout.ts'

export const deployRecordsSince = 11

export type DeploySnapshot = is.Infer<typeof isDeploySnapshot>
const isDeploySnapshot = is.object({
  volumeId: is.text,
  /** The volume's name, as `app/service`. */
  volume: is.text,
  number: is.positive,
})

/** A mark travels as the field `deploy` of each command of a deploy, and selects its record. */
export type DeployMark = is.Infer<typeof isDeployMark>
export const isDeployMark = is.object({
  appName: is.text,
  /** The ID is `''` for a program without a deploy lock, whose requests are grouped by `ageMs`. */
  id: is.text,
  atMs: is.count,
  /** How long ago the client began the deploy. */
  ageMs: is.count,
  author: is.text,
  commit: is.optional(is.text),
  files: is.optional(is.array(is.text)),
  profiles: is.optional(is.array(is.text)),
  snapshots: is.optional(is.array(isDeploySnapshot)),
  /** The deploy has changes that it has not stored yet, or a job that has not succeeded. */
  isAttempt: is.optional(is.boolean),
  hasJobs: is.optional(is.boolean),
  /** Set for a rollback: the number of the deploy that it undoes. */
  undoes: is.optional(is.positive),
  /** Set for a rollback that also undoes failed deploys before that one: the first of them. */
  undoesFrom: is.optional(is.positive),
})

export interface DeployRecord extends Omit<DeployMark, 'appName' | 'ageMs'> {
  readonly number: number
  /** The current version of each function after the deploy, by name. */
  readonly versions: Readonly<Record<string, number>>
  /**
   * The names of the functions that the deploy has added, changed or removed. `''` stands for the
   * app.
   */
  readonly changed: readonly string[]
  readonly undoneBy?: number
  /** Its client has reported a failure, or had reported nothing when the next deploy began. */
  readonly hasFailed?: true | undefined
  /**
   * The record is kept only for its `files`. Later records are gone, so this deploy cannot be
   * undone.
   */
  readonly isExpired?: true
}

export interface RecordedFn {
  readonly fn: Fn
  readonly version: number
  /** The last version that has served, which is not the current one after a failed start. */
  readonly servedVersion: number
  /** A canary changes `newestVersion` and `canaryPercent`, but not the current version. */
  readonly newestVersion: number
  readonly canaryPercent: number
  readonly rollout?: Rollout | undefined
  /** For a function that the deploy created: the identities of its secrets' values. */
  readonly secretIds?: readonly string[]
}

export interface RecordedChange<T> {
  /** Absent if the deploy has created the object. */
  readonly before?: T | undefined
  /** Absent if the deploy has deleted the object. */
  readonly after?: T | undefined
}

export interface DeployChanges {
  readonly app: RecordedChange<App> | undefined
  readonly fns: readonly RecordedChange<RecordedFn>[]
  readonly triggers: readonly RecordedChange<Trigger>[]
}

/** Finds the record that an earlier request of the same deploy has made. Newest records first. */
export function findOwnRecord(
  records: readonly DeployRecord[],
  { id, author, atMs, ageMs }: DeployMark,
): DeployRecord | undefined {
  const open = records.filter(one => one.id === id && !one.undoneBy && !one.undoes)
  if (id !== '') return open[0]
  return open.find(one => one === records[0] && one.author === author && one.atMs >= atMs - ageMs)
}

/** Whether the record is that of a deploy which a rollback can still undo. */
export function isInEffect(record: DeployRecord): boolean {
  return !record.undoneBy && !record.undoes && !record.isExpired
}

/** Also true while the deploy is still running. */
export function hasFailed(record: DeployRecord): boolean {
  return record.isAttempt === true || record.hasFailed === true
}

/** The newest deploy whose changes are still in effect. */
export function lastEffectiveOf(records: readonly DeployRecord[]): DeployRecord | undefined {
  return records.find(one => one.changed.length > 0 && isInEffect(one))
}

/** The later deploys that a rollback passes over, although their jobs may have changed data. */
export function skippedWithJobs(
  records: readonly DeployRecord[],
  target: DeployRecord,
): DeployRecord[] {
  return records.filter(one => one.number > target.number && one.hasJobs && !one.undoneBy)
}
