/** The peer methods behind the call list of API v1 and the statistics of fnlb. */

import * as is from '../base/shape.ts'
import { inBody, inHead, nothing } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import { isSample } from './fnlb/throughput.ts'
import { isCallQuery, isCallRecord } from './v1/call-history.ts'

export const v1CallsMethod = new PeerMethod('v1.calls', {
  request: inHead(isCallQuery),
  response: inBody(is.array(isCallRecord)),
})

export const lbStatsMethod = new PeerMethod('lb.stats', {
  request: nothing({}),
  response: inBody(is.array(isSample)),
})
