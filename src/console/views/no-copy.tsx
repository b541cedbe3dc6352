import { hasOnlyLocalData } from '../lib/problems.ts'
import { useCluster } from '../state/cluster.ts'
import { Notice, Time } from '../ui/basics.tsx'

/** Snapshots are easily taken for backups, so this says when all of them are on one machine. */
export function NoCopyNotice({ subject }: { subject: string }) {
  const status = useCluster().status.data
  if (status === undefined || !hasOnlyLocalData(status)) return null
  const { last_backup_at: backupAt } = status
  return (
    <Notice tone="warn" title={`fnd has no copy of ${subject} outside this machine.`}>
      Snapshots are on the same disk, and would be lost with it.{' '}
      {backupAt && (
        <>
          The last backup was made <Time at={backupAt} />, and helps only if you moved it.{' '}
        </>
      )}
      <code>fnd offsite enable</code> keeps backups in an S3 bucket.
    </Notice>
  )
}
