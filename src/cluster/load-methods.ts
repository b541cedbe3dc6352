/** The peer methods of the balancer and the rate limits. */
import * as is from '../base/shape.ts'
import { handOffTimeoutMs } from '../lb/drain.ts'
import { isPrewarmTargets } from '../lb/hand-off.ts'
import { isLoadReport } from '../lb/load-report.ts'
import { isRateReport, type RateCount } from '../lb/rate-limiter.ts'
import { inBody, inHead, nothing } from './link/formats.ts'
import { PeerMethod } from './link/peer-method.ts'

/** Long, because a timeout closes the connection, and with it the calls that run on that node. */
const reportTimeoutMs = 3000

export const loadMethod = new PeerMethod('load', {
  request: inHead(isLoadReport),
  response: inHead(is.boolean),
  timeoutMs: reportTimeoutMs,
})

export const warmMethod = new PeerMethod('warm', {
  request: inHead(isPrewarmTargets),
  response: nothing(),
  timeoutMs: handOffTimeoutMs,
})

export const rateCountsMethod = new PeerMethod('rate.counts', {
  request: inBody<readonly RateCount[]>(isRateReport, null),
  response: nothing(),
  timeoutMs: reportTimeoutMs,
})
