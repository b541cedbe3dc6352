/** The settings of off-site backups, and what is known about their bucket. */
import * as is from '../base/shape.ts'

export const offsiteSecretsOwner = 'offsite secrets'
/** A key file has this text, and then the key as 64 hex digits. */
export const offsiteKeyPrefix = 'fnd-offsite-key-'

export interface BucketAddress {
  /** `s3://bucket/prefix` */
  readonly url: string
  /** Empty for Amazon S3. */
  readonly endpoint: string
  readonly region: string
}

export interface BucketCredentials {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken?: string | undefined
}

export interface OffsiteSecrets extends BucketCredentials {
  /** The key of the key file, in hex. */
  readonly key: string
}

export type OffsiteTarget = BucketAddress & OffsiteSecrets

export const offsiteKeyPattern = /^[0-9a-f]{64}$/

export const everyMsMin = 5000
export const everyMsMax = 7 * 86_400_000

export const isOffsiteSettings = is.object({
  url: is.text,
  endpoint: is.text,
  region: is.text,
  everyMs: is.positive,
  /** The cluster that made the settings. A cluster that was restored from it has another id. */
  clusterId: is.text,
  setMs: is.integer,
})
export type OffsiteSettings = is.Infer<typeof isOffsiteSettings>

const isPointSummary = is.object({
  name: is.text,
  createdMs: is.integer,
  bytes: is.count,
  /** The stored size of the objects that were uploaded for this point. */
  addedBytes: is.count,
  isDamaged: is.boolean,
  isManual: is.optional(is.boolean),
  isProtected: is.optional(is.boolean),
  /**
   * Present if the point is incomplete. The list is empty if the missing data belongs to no single
   * app.
   */
  incompleteApps: is.optional(is.array(is.text)),
})
export type PointSummary = is.Infer<typeof isPointSummary>

/** A cluster that was restored from this one has taken the bucket over. */
const isReplacement = is.object({
  /** The replacement applies only to the settings that have this `setMs`. */
  setMs: is.integer,
  clusterId: is.text,
  atMs: is.integer,
  /** The queue and the schedules wait for an operator. */
  isHeld: is.boolean,
})
export type Replacement = is.Infer<typeof isReplacement>

const isVerifiedShare = is.object({ atMs: is.integer, position: is.number })
export type VerifiedShare = is.Infer<typeof isVerifiedShare>

export const isOffsiteReport = is.object({
  /** The newest complete point has every write from before this time. 0 if there is none. */
  savedMs: is.integer,
  /** Why the last run failed; empty if it did not. */
  failure: is.text,
  /** What the last backup lacked. Each text completes the sentence "the backup lacks ...". */
  gaps: is.array(is.text),
  /** The names of missing or changed objects. */
  damaged: is.array(is.text),
  /** Oldest first. */
  points: is.array(isPointSummary),
  storedBytes: is.count,
  /** The number of expired points that the bucket's lock still protects from deletion. */
  lockedPoints: is.optional(is.count),
  /** Where the last share of the leader's own verification ended: see `offsite/shares.ts`. */
  verified: is.optional(isVerifiedShare),
  replaced: is.optional(isReplacement),
  /**
   * Set by a restore or a recovery: `index` is the last log entry of the cluster that made the
   * settings with this `setMs`.
   */
  restored: is.optional(is.object({ setMs: is.integer, index: is.count })),
})
export type OffsiteReport = is.Infer<typeof isOffsiteReport>

export const emptyReport: OffsiteReport = {
  savedMs: 0,
  failure: '',
  gaps: [],
  damaged: [],
  points: [],
  storedBytes: 0,
}

export interface Offsite {
  /** The encrypted JSON of `OffsiteSecrets`. */
  readonly sealed: string
  readonly settings: OffsiteSettings
  readonly report: OffsiteReport
}

/**
 * Returns the replacement that is in effect. `fnd offsite enable` ends a replacement, because it
 * makes new settings.
 */
export function replacementOf({ settings, report }: Offsite): Replacement | undefined {
  return report.replaced?.setMs === settings.setMs ? report.replaced : undefined
}
