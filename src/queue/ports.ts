/** What the leader and the workers of the queue say to each other. All reject with `FndError`. */
import type { AttemptEnd, QueueCommand, QueueResult } from '../store/queue/commands.ts'
import type { Grant } from './dispatch.ts'

export interface WorkerPort {
  /** The calls are in the log up to `index`. */
  run(order: { term: number; index: number; grants: readonly Grant[] }): Promise<void>
  /** Stops attempts whose tokens are void, and refuses leaders before `term` from now on. */
  survey(question: { term: number; revoked: readonly Grant[] }): Promise<Holdings>
  /** The start times of those of the calls that run here. */
  running(ids: readonly string[]): Promise<Readonly<Record<string, number>>>
}

export interface Holdings {
  readonly grants: readonly Grant[]
  /** Callers wait for synchronous calls on this node. */
  readonly hasCallers: boolean
}

export interface LeaderPort {
  /** Stamps the command with the leader's time and limits. */
  commit(command: QueueCommand): Promise<Receipt>
  /** Resolves when each report is in the log, or was refused for its token. */
  report(node: number, reports: readonly Report[]): Promise<void>
}

export interface Report {
  readonly grant: Grant
  /** Undefined: the attempt did not begin, and the grant is returned. */
  readonly end: AttemptEnd | undefined
}

export interface Receipt {
  readonly index: number
  readonly term: number
  /** Names of the nodes that had the entry on their disks. */
  readonly ackedBy: readonly string[]
  readonly result: QueueResult
}

/** A node that has not answered for this long has lost its leases. */
export const lostAfterMs = 5000
