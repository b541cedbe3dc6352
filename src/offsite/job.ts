/** What the leader's two jobs, a run and a verification, have in common. */
import type { BackupCollector } from '../backup/backup.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { OffsiteReport } from '../model/offsite.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { Expectations, Inventory } from './bucket/survey.ts'
import type { BucketThread } from './thread-client.ts'

export interface OffsiteCluster extends ClusterParts {
  readonly secrets: SecretBox
  readonly backups: BackupCollector
}

export interface JobContext {
  readonly cluster: OffsiteCluster
  readonly thread: BucketThread
  /** As it was when the job began. */
  readonly report: OffsiteReport
  /** Reads only the points that no earlier job has read. */
  readonly survey: (expected: Expectations) => Promise<Inventory>
  readonly showProgress: (step: string, doneBytes?: number, totalBytes?: number) => void
  /** Rejects unless this node is still the leader, and the settings are the same. */
  readonly confirm: () => Promise<void>
  /** Stores a report before the job has ended. */
  readonly record: (report: OffsiteReport) => Promise<unknown>
}
