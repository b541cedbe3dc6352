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
})

export const stepMethod = new PeerMethod('volume.snapshot-together', {
  request: inBody(isStepRequest),
  response: inBody(is.array(isOutcome)),
})

export const periodicMethod = new PeerMethod('volume.snapshot-app', {
  request: inHead(is.object({ app: is.text, schedule: is.optional(is.text) })),
  response: nothing(),
  timeoutMs: 60_000,
})
