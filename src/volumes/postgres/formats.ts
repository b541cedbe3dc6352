/** What fnd reads of PostgreSQL's `pg_control` and WAL segments. Pure. */

export interface Control {
  readonly systemId: string
  /** False during recovery, on a standby, and after a shutdown. */
  readonly isInProduction: boolean
  /** The position of the last checkpoint's record. */
  readonly checkpointLsn: number
  /** Where crash recovery begins. */
  readonly redoLsn: number
  readonly timeline: number
  readonly hasFullPageWrites: boolean
  /** False with `wal_level = minimal`, under which some changes bypass the WAL. */
  readonly logsAllChanges: boolean
  readonly segmentBytes: number
}

export const controlBytes = 8192
export const walPageBytes = 8192
export const walHeaderBytes = 16

/** Those of PostgreSQL 13 to 16, of 17, and of 18, which agree in the fields below. */
const knownVersions = [1300, 1700, 1800]
/** Offsets in `ControlFileData` on a 64-bit machine. */
const at = {
  version: 8,
  state: 16,
  checkpoint: 32,
  redo: 40,
  timeline: 48,
  fullPageWrites: 56,
  minRecoveryPoint: 136,
  backupStartPoint: 152,
  walLevel: 172,
  floatFormat: 208,
  walPageBytes: 224,
  segmentBytes: 228,
}
const inProduction = 6
const floatFormat = 1234567
const pageAddressAt = 8

/** Undefined if the version or the layout is unknown. */
export function parseControl(data: Buffer): Control | undefined {
  if (data.length !== controlBytes) return undefined
  const lsnAt = (offset: number) => Number(data.readBigUInt64LE(offset))
  const segmentBytes = data.readUInt32LE(at.segmentBytes)
  const isKnown =
    knownVersions.includes(data.readUInt32LE(at.version)) &&
    data.readDoubleLE(at.floatFormat) === floatFormat &&
    data.readUInt32LE(at.walPageBytes) === walPageBytes &&
    segmentBytes >= 2 ** 20 &&
    2 ** 30 % segmentBytes === 0 &&
    lsnAt(at.checkpoint) < 2 ** 52 &&
    lsnAt(at.redo) <= lsnAt(at.checkpoint)
  if (!isKnown) return undefined
  // A standby that has just been promoted keeps its recovery point until its first checkpoint.
  const hasRecovered = lsnAt(at.minRecoveryPoint) === 0 && lsnAt(at.backupStartPoint) === 0
  return {
    systemId: String(data.readBigUInt64LE(0)),
    isInProduction: data.readUInt32LE(at.state) === inProduction && hasRecovered,
    checkpointLsn: lsnAt(at.checkpoint),
    redoLsn: lsnAt(at.redo),
    timeline: data.readUInt32LE(at.timeline),
    hasFullPageWrites: data[at.fullPageWrites] === 1,
    logsAllChanges: data.readUInt32LE(at.walLevel) > 0,
    segmentBytes,
  }
}

export function segmentOf({ segmentBytes }: Control, lsn: number): number {
  return Math.floor(lsn / segmentBytes)
}

export function segmentNameOf({ timeline, segmentBytes }: Control, segment: number): string {
  const perId = 2 ** 32 / segmentBytes
  return [timeline, Math.floor(segment / perId), segment % perId]
    .map(number => number.toString(16).toUpperCase().padStart(8, '0'))
    .join('')
}

/** A page that has not been written yet holds zeros, or an older page of a recycled segment. */
export function isPageAt(header: Buffer, lsn: number): boolean {
  return header.length === walHeaderBytes && header.readBigUInt64LE(pageAddressAt) === BigInt(lsn)
}
