/** The peer methods behind the call list of API v1 and the statistics of fnlb. */
import * as is from '../base/shape.ts'
import { inBody, inHead, nothing } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { Sample } from './fnlb/throughput.ts'
import type { CallQuery, CallRecord } from './v1/call-history.ts'

const isCallQuery = is.objectOf<CallQuery>({
  appId: is.text,
  id: is.optional(is.text),
  path: is.optional(is.text),
  before: is.optional(is.text),
  fromMs: is.optional(is.number),
  toMs: is.optional(is.number),
  limit: is.number,
})

const isCallRecord = is.objectOf<CallRecord>({
  id: is.text,
  appId: is.text,
  path: is.text,
  status: is.text,
  error: is.optional(is.text),
  createdMs: is.number,
  startedMs: is.number,
  completedMs: is.number,
})

const isSample = is.objectOf<Sample>({
  timestamp: is.text,
  tp: is.number,
  node: is.text,
  func: is.text,
  wait: is.number,
})

export const v1CallsMethod = new PeerMethod('v1.calls', {
  request: inHead(isCallQuery),
  response: inBody(is.array(isCallRecord)),
})

export const lbStatsMethod = new PeerMethod('lb.stats', {
  request: nothing({}),
  response: inBody(is.array(isSample)),
})
