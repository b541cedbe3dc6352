/** What connects the commands of one deploy. Pure. */

import * as is from '../../base/shape.ts'

export type DeploySnapshot = is.Infer<typeof isDeploySnapshot>
const isDeploySnapshot = is.object({
  volumeId: is.text,
  /** The volume's name, as `app/service`. */
  volume: is.text,
  number: is.positive,
})

/** A mark travels as the field `deploy` of each command of a deploy. */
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
  /** The server has found no failure. This ends a deploy whose client reports no result. */
  isComplete: is.optional(is.boolean),
  /** Set for a rollback: the newest of the numbers that it undoes. */
  undoes: is.optional(is.positive),
  /** Set for a rollback: the number after that of its target. */
  undoesFrom: is.optional(is.positive),
})

type Details = Pick<DeployMark, 'files' | 'profiles' | 'snapshots' | 'isAttempt' | 'hasJobs'>

/** What a deploy has reported so far. The order of the fields is part of a stored format. */
export function mergeDetails(old: Details | undefined, mark: DeployMark): Details {
  // The first snapshot of a volume is the one from before the deploy.
  const added = mark.snapshots?.filter(
    ({ volumeId }) => !old?.snapshots?.some(one => one.volumeId === volumeId),
  )
  return {
    files: mark.files ?? old?.files,
    profiles: mark.profiles ?? old?.profiles,
    snapshots: added ? [...(old?.snapshots ?? []), ...added] : old?.snapshots,
    isAttempt: mark.isAttempt ?? old?.isAttempt,
    hasJobs: mark.hasJobs ?? old?.hasJobs,
  }
}

/** Whether a deploy names other project files or profiles than `last` has. */
export function hasOtherFiles({ files, profiles = [] }: Details, last: Details = {}): boolean {
  const former = JSON.stringify([last.files, last.profiles ?? []])
  return files !== undefined && JSON.stringify([files, profiles]) !== former
}

/** Whether an earlier request of the same deploy has left `earlier`. */
export function isSameDeploy(
  earlier: Pick<DeployMark, 'id' | 'author' | 'atMs'>,
  { id, author, atMs, ageMs }: DeployMark,
): boolean {
  if (earlier.id !== id) return false
  return id !== '' || (earlier.author === author && earlier.atMs >= atMs - ageMs)
}
