/** What one node knows of the services. Times are ages, because the nodes' clocks may differ. */
import * as is from '../base/shape.ts'
import { inBody } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import { isProcessReport, isUnplacedProcess } from '../processes/reports.ts'

export const safeModeObstacle = 'its node is in safe mode'
export const drainObstacle = 'its node is drained'
export const unfitObstacle = 'no node that is up has the Node or the Docker daemon that it needs'

/** Consecutive failures of one kind, with the reason of the last. */
export type Failures = is.Infer<typeof isFailures>
const isFailures = is.object({
  count: is.count,
  reason: is.text,
  firstAgeMs: is.number,
  lastAgeMs: is.number,
})

/** Describes the version that gets the calls, unless a field says otherwise. */
export type InstanceReport = is.Infer<typeof isInstanceReport>
const isInstanceReport = is.object({
  /** How long each ready instance has run. */
  upMs: is.array(is.number),
  /** One for each ready instance that does not respond, and is left running. */
  outages: is.optional(is.array(isFailures)),
  /** One for each ready instance that fails its health check, and keeps serving. */
  unhealthy: is.optional(is.array(isFailures)),
  startingMs: is.optional(is.number),
  /** The instances of any version that have not exited. */
  alive: is.count,
  /** The time since an instance of any version last served. */
  endedAgeMs: is.optional(is.number),
  failedStarts: is.optional(isFailures),
  /** The failed starts of any version, since an instance was last ready. */
  anyFailedStarts: is.optional(isFailures),
  crashes: is.optional(isFailures),
  /** How long an instance of any version had run, if it has crashed recently. */
  crashedAfterMs: is.optional(is.number),
})

export type ServiceReport = is.Infer<typeof isServiceReport>
const isServiceReport = is.object({
  fnId: is.text,
  instances: isInstanceReport,
  /** The other versions that get a share of the calls. */
  canaries: is.optional(is.array(is.object({ version: is.text, instances: isInstanceReport }))),
  /** The request to which an instance that starts and listens has yet to respond. */
  unanswered: is.optional(is.text),
  /** What a slow start of any version waits for. */
  startWait: is.optional(is.text),
  /** Why the node could not start an instance. */
  obstacle: is.optional(is.text),
  /** Set by the home of a volume that admits no call. */
  volume: is.optional(is.object({ isBusy: is.boolean, reason: is.text })),
})

export type NodeReport = is.Infer<typeof isNodeReport>
const isNodeReport = is.object({
  services: is.array(isServiceReport),
  processes: is.array(isProcessReport),
  /** Only the leader knows these. */
  unplaced: is.array(isUnplacedProcess),
})

export const reportMethod = new PeerMethod('services.report', {
  request: inBody(is.object({ index: is.count, fnIds: is.array(is.text) })),
  response: inBody(isNodeReport),
})
