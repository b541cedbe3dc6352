/** How any node follows the jobs of the leader. */
import * as is from '../base/shape.ts'
import { inBody, inHead, nothing } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import { isOffsiteReport } from '../model/offsite.ts'

const isProgress = is.object({ step: is.text, done_bytes: is.count, total_bytes: is.count })
export type Progress = is.Infer<typeof isProgress>

/** With neither field, the job was interrupted, and the present leader can repeat it. */
const isJobResult = is.partial({ report: isOffsiteReport, failure: is.text })
export type JobResult = is.Infer<typeof isJobResult>

const isJobRequest = is.object({ id: is.text, kind: is.literal('run', 'verify', 'release') })
export type JobRequest = is.Infer<typeof isJobRequest>

const isJobState = is.partial({ progress: isProgress, result: isJobResult })
export type JobState = is.Infer<typeof isJobState>

/** Starts the job unless the node knows its id, and waits briefly for its end. */
export const jobMethod = new PeerMethod('offsite.job', {
  request: inHead(isJobRequest),
  response: inBody(isJobState),
  timeoutMs: 5000,
})

/** Whether the node was down, or without a leader, at that time. */
export const wasDownMethod = new PeerMethod('offsite.was-down', {
  request: inHead(is.object({ atMs: is.number })),
  response: inHead(is.object({ wasDown: is.boolean })),
})

export const progressMethod = new PeerMethod('offsite.progress', {
  request: nothing({}),
  response: inBody(isJobState),
})
