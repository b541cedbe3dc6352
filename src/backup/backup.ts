/**
 * Takes a backup of a running node.
 *
 * It catches up with the leader if it can, and takes a snapshot of the rows. It then collects what
 * belongs to them: the keys, the snapshots of volumes, the bundles and the bodies of queued calls.
 * Files that this node lacks are fetched from its peers, and those that are lost or damaged are
 * named in the result. The parts are read only when the backup is streamed or uploaded, so they are
 * kept from garbage collection until it is disposed of. `offline.ts` restores a backup.
 */

import { AssertionError, type ErrorCode, FndError } from '../base/errors.ts'
import { every } from '../base/faults.ts'
import { countOf } from '../base/format.ts'
import type { Logger } from '../base/log.ts'
import { disposeAfter } from '../base/streams/dispose-after.ts'
import { endWhenStalled } from '../base/streams/stalled-reader.ts'
import { systemClock } from '../base/time/clock.ts'
import { version } from '../base/version.ts'
import type { ReplicatedBodies } from '../cluster/files/bodies.ts'
import type { ReplicatedBundles } from '../cluster/files/bundles.ts'
import type { ReadBarrier } from '../cluster/read-consistency.ts'
import type { NodeKeys } from '../keys/keys.ts'
import { tokenFile } from '../keys/token-file.ts'
import type { StoredSnapshot } from '../model/volumes/volume.ts'
import type { Store } from '../store/replica.ts'
import { secretsKeyFile } from '../store/secrets.ts'
import {
  type BackupContents,
  type BackupHead,
  type BackupPart,
  bundleHashOf,
  describeBackup,
  exportBackup,
  partOfBody,
  partOfBundle,
  partOfBytes,
} from '../store/snapshot/backup.ts'
import { type SavedSnapshot, saveVolumes, type VolumeSources } from './volumes.ts'

export interface Backup {
  readonly body: AsyncIterable<Uint8Array>
  /** The log index of the last change that it contains. */
  readonly index: number
  readonly fileName: string
  /** Hashes of bundles that functions refer to, and that no node has. */
  readonly missing: readonly string[]
  /** Describes the files that were left out because no node has a good copy. */
  readonly damaged?: readonly string[]
  /** What else is left out. Each completes "the backup lacks". */
  readonly gaps?: readonly string[]
}

export interface Backups {
  /** Takes a consistent backup. Rejects with `disk-full` if there is no space to prepare it. */
  open(options: { readonly skipsUnreachable: boolean }): Promise<Backup>
}

interface BackupSources
  extends Omit<VolumeSources, 'tryFetch' | 'mayStopApps' | 'isSaved' | 'savedSnapshotOf'> {
  readonly store: Store
  readonly keys: NodeKeys
  readonly replicator: ReplicatedBundles
  readonly bodies: ReplicatedBodies
  readonly readBarrier: Pick<ReadBarrier, 'linearize'>
  readonly log: Logger
}

/** Interval at which a backup's bundles are protected from collection during a slow download. */
const keepEveryMs = 5 * 60_000

const damagedCodes: readonly ErrorCode[] = ['bundle-damaged', 'body-damaged', 'pack-damaged']
const notFoundCodes: readonly ErrorCode[] = ['bundle-not-found', 'body-not-found', 'pack-not-found']

type Collector = BackupSources & VolumeSources

/** An earlier backup at the same destination. */
interface EarlierBackup {
  readonly head: BackupHead
  /** The backup's snapshots, by the id of their volume. */
  readonly volumes: Readonly<Record<string, StoredSnapshot>>
  /** The hashes of the files that are still there. Parts with these hashes must not be read. */
  readonly intact: ReadonlySet<string>
}

interface CollectOptions extends Pick<VolumeSources, 'mayStopApps'> {
  readonly skipsUnreachable: boolean
  readonly earlier?: EarlierBackup | undefined
}

/** A backup whose parts can be read until it is disposed of. */
interface CollectedBackup extends BackupContents, AsyncDisposable {
  readonly volumes: EarlierBackup['volumes']
  readonly lacks: Pick<Backup, 'missing' | 'damaged' | 'gaps'>
}

export interface BackupCollector
  extends Pick<VolumeSources, 'snapshotTogether' | 'findWaitingFiles'> {
  collect(options: CollectOptions): Promise<CollectedBackup>
}

export function makeBackups(sources: BackupSources): Backups & BackupCollector {
  return {
    snapshotTogether: sources.snapshotTogether,
    findWaitingFiles: sources.findWaitingFiles,
    collect: options => collectBackup(sources, options),
    open: async options =>
      streamBackup(await collectBackup(sources, { ...options, mayStopApps: true })),
  }
}

function streamBackup(backup: CollectedBackup): Backup {
  const { index, largeVolumes = [] } = backup.head
  const body = disposeAfter(exportBackup(backup), backup)
  return {
    body: largeVolumes.length > 0 ? endWhenStalled(systemClock, body) : body,
    index,
    fileName: `fnd-${index}.backup`,
    ...backup.lacks,
  }
}

async function collectBackup(
  given: BackupSources,
  options: CollectOptions,
): Promise<CollectedBackup> {
  const { skipsUnreachable, mayStopApps, earlier } = options
  const sources: Collector = {
    ...given,
    mayStopApps,
    isSaved: sha256 => earlier?.intact.has(sha256) === true,
    savedSnapshotOf: id => earlier && savedSnapshotOf(earlier, id, given.store.identity.clusterId),
    tryFetch: fetching => tryFetch(fetching, skipsUnreachable),
  }
  const { store, keys, log } = sources
  const { queue } = store
  await using held = new AsyncDisposableStack()
  const stateGaps = await catchUp(sources)
  // A call that is waiting in the snapshot may finish and be deleted meanwhile; keep its body.
  const bodiesBefore = [...queue.files()].filter(hash => queue.bodies.touch(hash))
  const snapshot = held.use(await store.snapshots.take())
  const bodyHashes = new Set([...bodiesBefore, ...queue.files()])
  const keyParts = [
    partOfBytes(secretsKeyFile, keys.secrets.exportKey()),
    partOfBytes(tokenFile, new TextEncoder().encode(`${keys.adminTokens.current.text}\n`)),
  ]
  const keepFiles = (): void => {
    for (const hash of snapshot.bundles) store.bundles.touch(hash)
    for (const hash of bodyHashes) queue.bodies.touch(hash)
  }
  keepFiles()
  held.use(every(systemClock, 'keeping the files of a backup', keepEveryMs, keepFiles))

  const volumes = await saveVolumes(sources, snapshot.path, held)
  const bundles =
    (earlier && reuseBundles(earlier, snapshot.bundles)) ??
    (await collectBundles(sources, snapshot.bundles))
  const bodies = await collectBodies(sources, bodyHashes)
  const { missing } = bundles
  const damaged = [...volumes.damaged, ...bundles.damaged, ...bodies.damaged]
  const gaps = [...stateGaps, ...volumes.gaps, ...bodies.gaps]
  if (gaps.length + missing.length + damaged.length > 0) {
    log.error({ gaps, damaged, bundles: missing }, 'the backup is incomplete')
  }
  const { clusterId, nodeId } = store.identity
  const origin = { version, clusterId, nodeId, createdMs: Date.now() }
  const parts = [...keyParts, ...bundles.parts, ...volumes.parts, ...bodies.parts]
  const notes = {
    missing,
    gaps: [...gaps, ...damaged],
    gapsByApp: volumes.gapsByApp,
    volumes: volumes.newer,
    largeVolumes: volumes.large,
  }
  const kept = held.move()
  return {
    ...describeBackup(snapshot, origin, parts, notes),
    volumes: volumes.all,
    lacks: { missing, damaged, gaps },
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  }
}

function savedSnapshotOf(
  { head, volumes, intact }: EarlierBackup,
  id: string,
  clusterId: string,
): SavedSnapshot | undefined {
  const snapshot = volumes[id]
  if (!snapshot || !Object.keys(snapshot.packs).every(hash => intact.has(hash))) return undefined
  const isLarge = head.largeVolumes?.includes(id) === true
  return { snapshot, isLarge, isOwn: head.clusterId === clusterId }
}

/** Returns a gap if that fails. Without a majority, this node's state is still worth saving. */
async function catchUp({ readBarrier }: Collector): Promise<string[]> {
  try {
    await readBarrier.linearize()
    return []
  } catch (cause) {
    if (!(cause instanceof FndError)) throw cause
    return [`any changes that have not reached this node (${cause.message})`]
  }
}

/** Spares reading all code if none was deployed. Trees share files, so it takes all or none. */
function reuseBundles({ head, intact }: EarlierBackup, hashes: readonly string[]) {
  const saved = head.files.filter(bundleHashOf)
  const isSame = new Set(saved.map(bundleHashOf)).symmetricDifference(new Set(hashes)).size === 0
  if (!isSame || !saved.every(({ sha256 }) => intact.has(sha256))) return undefined
  const chunks = (): never => {
    throw new AssertionError('a part that is already saved was read')
  }
  return { parts: saved.map(file => ({ ...file, chunks })), missing: [], damaged: [] }
}

/** Fetches the bundles that this node lacks. */
async function collectBundles(sources: Collector, hashes: readonly string[]) {
  const { store, replicator } = sources
  const parts: BackupPart[] = []
  const missing: string[] = []
  const damaged: string[] = []
  const trees: string[] = []
  for (const hash of hashes) {
    const error = await sources.tryFetch(replicator.ensureWhole(hash))
    damaged.push(...damageOf(error))
    if (store.bundles.trees.touch(hash)) {
      trees.push(hash)
      continue
    }
    const tar = error === undefined ? store.bundles.tar(hash) : undefined
    if (tar === undefined) {
      missing.push(hash)
      continue
    }
    store.bundles.touch(hash)
    parts.push(partOfBundle(hash, tar.bytes, () => mustTar(store, hash)))
  }
  const { partsOfTrees } = await import('../store/bundles/trees/archive.ts')
  parts.push(...(await partsOfTrees(store.bundles.trees, trees)))
  return { parts, missing, damaged }
}

/** Fetches the bodies of queued calls that this node lacks. */
async function collectBodies(sources: Collector, hashes: ReadonlySet<string>) {
  const files = sources.store.queue.bodies
  const parts: BackupPart[] = []
  const damaged: string[] = []
  for (const hash of hashes) {
    const error = await sources.tryFetch(sources.bodies.ensure(hash))
    damaged.push(...damageOf(error))
    if (!error) parts.push(partOfBody(hash, files.sizeOf(hash) ?? 0, () => files.read(hash)))
    await new Promise(resolve => setImmediate(resolve))
  }
  const lost = hashes.size - parts.length
  const gaps = lost === 0 ? [] : [`${countOf(lost, 'file')} with the body of a queued call`]
  return { parts, damaged, gaps }
}

async function tryFetch(
  fetching: Promise<void>,
  skipsUnreachable: boolean,
): Promise<FndError | undefined> {
  try {
    await fetching
    return undefined
  } catch (cause) {
    if (!(cause instanceof FndError)) throw cause
    const isLost = damagedCodes.includes(cause.code) || notFoundCodes.includes(cause.code)
    if (isLost || skipsUnreachable) return cause
    throw cause
  }
}

function damageOf(error: FndError | undefined): string[] {
  return error && damagedCodes.includes(error.code) ? [error.detail ?? error.message] : []
}

function mustTar(store: Store, hash: string): AsyncIterable<Uint8Array> {
  const tar = store.bundles.tar(hash)
  if (tar === undefined) throw new FndError('backup-failed', { detail: `${hash} was removed` })
  return tar.chunks
}
