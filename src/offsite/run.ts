/** Brings the bucket up to date: makes a point if anything has changed, and prunes. */
import { isDeepStrictEqual } from 'node:util'
import { FndError } from '../base/errors.ts'
import type { OffsiteReport } from '../model/offsite.ts'
import { appOfVolume } from '../model/volumes/volume.ts'
import { type BackupFile, type BackupPart, gapsOf } from '../store/snapshot/backup.ts'
import { filesOfSnapshot, statePath } from '../store/snapshot/sections.ts'
import type { Base, SavedPoint } from './bucket/writer.ts'
import type { JobContext, OffsiteCluster } from './job.ts'
import { pieceBytesMax, piecesOfStream } from './pieces.ts'

/** A file is handed to the thread in ranges of this size, so that its progress shows. */
const rangeBytes = 4 * pieceBytesMax

/** A manual run may stop an app to save its volume, and its point is kept longer. */
export async function runBackup(context: JobContext, isManual: boolean): Promise<OffsiteReport> {
  const { cluster, thread, report, showProgress } = context
  showProgress('reading the bucket')
  const base = await thread.call('begin', cluster.store.identity.clusterId, report.damaged)
  showProgress('taking snapshots')
  const startedMs = cluster.clock.nowMs()
  await context.confirm()
  const { name, gaps } =
    base.point?.gaps.length === 0 && (await isUnchanged(cluster, base.point.fingerprint))
      ? base.point
      : await writePoint(context, base, isManual)
  const saved = { ...report, savedMs: gaps.length === 0 ? startedMs : report.savedMs, gaps }
  const isNewlyManual = isManual && (await thread.call('markManual', name))
  const hasWork = report.failure !== '' || report.damaged.length > 0 || isNewlyManual
  if (name === report.points.at(-1)?.name && !hasWork) return saved
  return { ...saved, ...(await surveyAndPrune(context, name)) }
}

/** Lets the protected points expire, and prunes. */
export async function releaseProtected(context: JobContext): Promise<OffsiteReport> {
  await context.thread.call('release', context.cluster.store.identity.clusterId)
  const { failure, ...pruned } = await surveyAndPrune(context)
  return { ...context.report, ...pruned, failure: context.report.failure || failure }
}

async function surveyAndPrune(context: JobContext, written?: string) {
  const { cluster, thread, report, showProgress } = context
  showProgress('pruning')
  const points = [...report.points.map(({ name }) => name), ...(written ? [written] : [])]
  const inventory = await context.survey({ points, damaged: report.damaged })
  if (written && !inventory.points.some(({ name, isDamaged }) => name === written && !isDamaged))
    throw new FndError('offsite-failed', { message: `the store has not kept ${written}` })
  // After a kill, a point that the report still has would be taken for one that the store has lost.
  if (report.points.some(({ name }) => !inventory.points.some(kept => kept.name === name)))
    await context.record({ ...report, ...inventory })
  return thread.call('prune', cluster.store.identity.clusterId).then(
    lockedPoints => ({ ...inventory, lockedPoints, failure: '' }),
    (cause: Error) => ({ ...inventory, failure: `old points were not pruned: ${cause.message}` }),
  )
}

/** Only a snapshot shows that a volume has not changed. It pauses the app, so it comes last. */
async function isUnchanged(cluster: OffsiteCluster, fingerprint: string): Promise<boolean> {
  const volumes = cluster.state.volumes()
  const roots = new Map(volumes.map(({ id, last }) => [id, last?.root]))
  const matches = (): boolean => fingerprintOf(hashOfState(cluster), roots) === fingerprint
  for (const ofApp of Map.groupBy(volumes, ({ name }) => appOfVolume(name)).values()) {
    if (!matches()) return false
    for (const [id, result] of await cluster.backups.snapshotTogether(ofApp.map(one => one.id))) {
      if (result instanceof FndError) return false
      roots.set(id, result.root)
    }
  }
  return matches() && (await cluster.backups.findWaitingFiles()).length === 0
}

function hashOfState({ store }: OffsiteCluster): string {
  const hashes = [store.state.fingerprintOfRows(), store.queue.hash, store.redis.db.hash]
  return [store.identity.clusterId, ...hashes].join()
}

function fingerprintOf(stateHash: string, roots: ReadonlyMap<string, string | undefined>): string {
  return Bun.SHA256.hash(JSON.stringify([stateHash, [...roots].sort()]), 'hex')
}

async function writePoint(
  context: JobContext,
  base: Base,
  mayStopApps: boolean,
): Promise<SavedPoint> {
  const { cluster, thread, showProgress } = context
  const stateHash = hashOfState(cluster)
  await using backup = await cluster.backups.collect({
    skipsUnreachable: true,
    mayStopApps,
    earlier: base.head && { ...base, head: base.head },
  })
  const { parts, volumes } = backup
  const roots = new Map(Object.entries(volumes).map(([id, { root }]) => [id, root]))
  const fingerprint = stateHash === hashOfState(cluster) ? fingerprintOf(stateHash, roots) : ''
  const gaps = gapsOf(backup.head)
  // The attempts to complete a backup must not displace the last points by copies of one.
  const isRepeated = base.point?.fingerprint === fingerprint && fingerprint !== ''
  if (isRepeated && isDeepStrictEqual(base.point.gaps, gaps)) return base.point

  const isWanted = ({ sha256 }: BackupFile) => !base.intact.has(sha256)
  const totalBytes = parts.filter(isWanted).reduce((sum, { bytes }) => sum + bytes, 0)
  let doneBytes = 0
  const advance = (bytes: number): void => {
    doneBytes += bytes
    showProgress('uploading', doneBytes, totalBytes)
  }
  advance(0)
  const files: BackupFile[] = []
  for (const part of parts) {
    const { path, bytes, sha256 } = part
    files.push(
      ...(isWanted(part) ? await uploadPart(context, part, advance) : [{ path, bytes, sha256 }]),
    )
  }
  const head = { ...backup.head, files }
  await thread.call('flush', head)
  await context.confirm()
  return { name: await thread.call('commit', { head, fingerprint, volumes }), fingerprint, gaps }
}

/** Resolves with the files that the point lists for it. */
async function uploadPart(
  { thread }: JobContext,
  part: BackupPart,
  advance: (bytes: number) => void,
): Promise<BackupFile[]> {
  const { path, bytes, sha256, localPath } = part
  if (localPath && path === statePath) {
    const files: BackupFile[] = []
    for (const file of filesOfSnapshot(localPath)) {
      files.push(await thread.call('addStateFile', { ...file, snapshotPath: localPath }))
      advance(file.end - file.start)
    }
    return files
  }
  if (localPath === undefined) {
    for await (const piece of piecesOfStream(part.chunks())) {
      await thread.call('addPiece', piece)
      advance(piece.length)
    }
  } else {
    for (let start = 0; start < bytes; start += rangeBytes) {
      const end = Math.min(start + rangeBytes, bytes)
      await thread.call('addRange', { path: localPath, start, end, pieceBytes: pieceBytesMax })
      advance(end - start)
    }
  }
  await thread.call('endFile', { path, bytes, sha256 })
  return [{ path, bytes, sha256 }]
}
