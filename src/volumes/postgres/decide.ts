/**
 * Whether a snapshot may add only new WAL to its copy of a PostgreSQL data directory, and when that
 * copy must be renewed. Pure. docs/decisions/0057-postgres-wal.md has the reason for each doubt.
 */
import { type Control, segmentOf } from './formats.ts'

/** What a data directory looks like now. */
export interface Facts {
  readonly control: Control | undefined
  /** The names in the data directory. `other` is a link or a special file. */
  readonly top: Readonly<Record<string, 'file' | 'directory' | 'other'>>
  readonly hasTablespaces: boolean
  readonly hasSummaries: boolean
  /** A path among the tables that PostgreSQL itself would not create. */
  readonly foreignPath: string | undefined
  /** The last of the begun segments that follow each other from the first one that is needed. */
  readonly lastSegment: number | undefined
  /** Each of these changes with its subject. */
  readonly marks: Readonly<Record<keyof typeof changeReasons, string>>
}

/** The copy that the last snapshot has. */
export interface Base extends Pick<Facts, 'marks'> {
  /** That of the copy, which says where its recovery begins. */
  readonly control: Control
  /** The copy has all segments up to this one, which may have grown since. */
  readonly lastSegment: number
  /** The size of its tables. */
  readonly dataBytes: number
}

/** The directories that only a full snapshot or a renewal copies, apart from new WAL. */
export const heldDirs = [
  ...['base', 'global', 'pg_commit_ts', 'pg_dynshmem', 'pg_logical', 'pg_multixact', 'pg_notify'],
  ...['pg_replslot', 'pg_serial', 'pg_snapshots', 'pg_stat', 'pg_stat_tmp', 'pg_subtrans'],
  ...['pg_tblspc', 'pg_twophase', 'pg_wal', 'pg_xact'],
]
const harmlessDirs = ['conf.d', 'log', 'lost+found', 'pg_log']
const recoveryFiles = ['backup_label', 'recovery.signal', 'standby.signal', 'tablespace_map']

const changeReasons = {
  server: 'it has restarted',
  configuration: 'its configuration has changed',
  databases: 'a database or a tablespace was created or dropped',
  slots: 'a replication slot has changed',
  prepared: 'a prepared transaction has outlasted a checkpoint',
}

const renewalBytes = { min: 32 * 2 ** 20, max: 2 ** 30 }
/** A renewal has failed to keep up once this many times the WAL that began it has accumulated. */
const renewalLagMax = 8
const sliceBytesMin = 16 * 2 ** 20
const slicePerWalMax = 4

/** Why no snapshot of this directory can be continued with WAL alone. */
export function findObstacle(facts: Facts): string | undefined {
  const { control, top, foreignPath, lastSegment } = facts
  if (control === undefined) return 'its version is unknown'
  const recoveryFile = recoveryFiles.find(name => name in top)
  if (recoveryFile !== undefined) return `it has a file ${recoveryFile}`
  if (!control.isInProduction || top['postmaster.pid'] !== 'file')
    return 'it is not running as a primary'
  if (!control.logsAllChanges) return 'its wal_level is minimal'
  if (!control.hasFullPageWrites) return 'its full_page_writes is off'
  if (facts.hasTablespaces) return 'it has a tablespace'
  if (facts.hasSummaries) return 'it summarizes its WAL'
  const missing = heldDirs.find(name => top[name] !== 'directory')
  if (missing !== undefined) return `its ${missing} is not a plain directory`
  const foreign = foreignPath ?? Object.keys(top).find(name => isForeign(name, top[name]))
  if (foreign !== undefined) return `its WAL may not cover ${foreign}`
  if (lastSegment === undefined || lastSegment < segmentOf(control, control.checkpointLsn))
    return 'a segment of its WAL was gone before it had been copied'
  return undefined
}

/**
 * Why this snapshot must copy the whole directory. The facts begin at the base's last segment.
 * `spareBytes` is what the volume's limit leaves beside the last snapshot.
 */
export function findDoubt(base: Base, facts: Facts, spareBytes: number): string | undefined {
  const { control, marks } = facts
  if (control === undefined) return findObstacle(facts)
  if (control.systemId !== base.control.systemId) return 'it has been replaced by another cluster'
  if (control.timeline !== base.control.timeline) return 'it has begun a new timeline'
  const obstacle = findObstacle(facts)
  if (obstacle !== undefined) return obstacle
  for (const [subject, reason] of Object.entries(changeReasons)) {
    if (Reflect.get(marks, subject) !== Reflect.get(base.marks, subject)) return reason
  }
  const extraBytes = extraWalBytes(base, control)
  if (extraBytes < 0) return 'it has gone back to an earlier checkpoint'
  if (extraBytes > Math.max(0, spareBytes)) return 'more WAL would not fit into its volume'
  if (extraBytes > renewalLagMax * renewalBytesOf(base)) return 'its WAL has grown too fast'
  return undefined
}

export function isRenewalDue(base: Base, control: Control, spareBytes: number): boolean {
  const extraBytes = extraWalBytes(base, control)
  return extraBytes > 0 && extraBytes >= Math.min(renewalBytesOf(base), spareBytes / 4)
}

/**
 * How much one snapshot copies of the tables. Each page that changes is also in the WAL, so more
 * than the new WAL outpaces the writes. A large slice delays its snapshot, so the slices are that
 * large only as the extra WAL approaches the amount that is a doubt.
 */
export function sliceBytesOf(
  base: Base,
  facts: Pick<Base, 'control' | 'lastSegment'>,
  spareBytes: number,
): number {
  const { control, lastSegment } = facts
  const newWalBytes = (lastSegment - base.lastSegment) * control.segmentBytes
  const extraBytesMax = Math.max(1, Math.min(spareBytes, renewalLagMax * renewalBytesOf(base)))
  const urgency = extraWalBytes(base, control) / extraBytesMax
  return sliceBytesMin + urgency * slicePerWalMax * newWalBytes
}

/** What recovery of the copy replays beyond what a crash of the server would. */
function extraWalBytes(base: Base, control: Control): number {
  return control.redoLsn - base.control.redoLsn
}

function renewalBytesOf({ dataBytes }: Base): number {
  return Math.min(renewalBytes.max, Math.max(renewalBytes.min, dataBytes / 4))
}

/** An extension may keep files of its own, which recovery would not bring up to date. */
function isForeign(name: string, type: Facts['top'][string] | undefined): boolean {
  return type === 'directory' && !heldDirs.includes(name) && !harmlessDirs.includes(name)
}
