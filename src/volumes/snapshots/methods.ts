/** The peer methods that take snapshots. */

import * as is from '../../base/shape.ts'
import { inBody, inHead, nothing } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import { isSnapshot, snapshotReasons } from '../../model/volumes/volume.ts'

const isReason = is.literal(...snapshotReasons)

export const snapshotMethod = new PeerMethod('volume.snapshot', {
  request: inHead(is.object({ name: is.text, reason: isReason })),
  response: inHead(isSnapshot),
  timeoutMs: 6 * 3_600_000,
})

export type StepRequest = is.Infer<typeof isStepRequest>
const isStepRequest = is.object({
  names: is.array(is.text),
  reason: isReason,
  /** A volume may stay out of a periodic snapshot, and then has no outcome. */
  isPeriodic: is.boolean,
  /** The `snapshot_every` of the volume that is due. Volumes with another schedule stay out. */
  schedule: is.optional(is.text),
  /** How long each node may take. A snapshot that needs longer goes on, but counts as failed. */
  waitMs: is.count,
})

/** An outcome has either a snapshot or a failure. */
export type SnapshotOutcome = is.Infer<typeof isOutcome>
const isOutcome = is.object({
  name: is.text,
  snapshot: is.optional(isSnapshot),
  failure: is.optional(is.object({ code: is.text, message: is.text })),
  /** The wait that the volume needs before its app's next frequent snapshots. */
  intervalMs: is.optional(is.count),
})

export const stepMethod = new PeerMethod('volume.snapshot-together', {
  request: inBody(isStepRequest),
  response: inBody(is.array(isOutcome)),
})

/** Responds with the time until the other volumes of the app are ready for a round. */
export const frequentMethod = new PeerMethod('volume.snapshot-frequent', {
  request: inHead(is.object({ name: is.text })),
  response: inHead(is.object({ waitMs: is.count })),
  timeoutMs: 60_000,
})

export const periodicMethod = new PeerMethod('volume.snapshot-app', {
  request: inHead(is.object({ app: is.text, schedule: is.optional(is.text) })),
  response: nothing(),
  timeoutMs: 60_000,
})
