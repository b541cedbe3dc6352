/** What nodes tell each other about workers. */
import * as is from '../base/shape.ts'
import { openEnum } from '../cluster/link/formats.ts'
import type { ProcessId } from '../lb/process-assignment.ts'

export interface ProcessReport extends ProcessId {
  state: 'starting' | 'running' | 'backoff' | 'stopping'
  pid: number | null
  restarts: number
  /** Why it last ended by itself, or could not start. */
  lastExit: string | null
  /** The number of recent crashes; 0 once a run is stable. */
  crashes?: number
  /** The length of the present run. Absent unless it is running. */
  upMs?: number | undefined
  /** The time since the first of the `crashes`. Absent if there are none. */
  failingMs?: number | undefined
  /** The present run has lasted long enough to count as a successful start. */
  hasStarted?: boolean
}

export const isProcessReport = is.objectOf<ProcessReport>({
  fnId: is.text,
  name: is.text,
  state: openEnum(),
  pid: is.nullable(is.number),
  restarts: is.count,
  lastExit: is.nullable(is.text),
  crashes: is.optional(is.count),
  upMs: is.optional(is.number),
  failingMs: is.optional(is.number),
  hasStarted: is.optional(is.boolean),
})

/** A process for which the leader has found no node. */
export type UnplacedProcess = is.Infer<typeof isUnplacedProcess>
export const isUnplacedProcess = is.object({
  fnId: is.text,
  name: is.text,
  reason: is.text,
  ageMs: is.number,
})

export interface WorkersReport {
  readonly processes: ProcessReport[]
  readonly unplaced: UnplacedProcess[]
}
