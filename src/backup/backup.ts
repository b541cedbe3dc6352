/** Wires backups: a snapshot of the state, the bundles that it needs, and the keys. */

import { Database } from 'bun:sqlite'
import { tokenFile } from '../api/auth.ts'
import type { Backup, Backups } from '../api/cluster/backup.ts'
import { systemClock } from '../base/clock.ts'
import { disposeAfter } from '../base/dispose-after.ts'
import { FndError } from '../base/errors.ts'
import { every } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { version } from '../base/version.ts'
import type { ReplicatedBodies } from '../cluster/files/bodies.ts'
import type { ReplicatedBundles } from '../cluster/files/bundles.ts'
import type { Packs } from '../cluster/files/packs.ts'
import type { NodeKeys } from '../keys/keys.ts'
import type { Store } from '../store/replica.ts'
import { secretsKeyFile } from '../store/secrets.ts'
import {
  type BackupPart,
  exportBackup,
  partOfBody,
  partOfBundle,
  partOfBytes,
} from '../store/snapshot/backup.ts'
import type { TakenSnapshot } from '../store/snapshot/snapshots.ts'
import { lastSnapshotsSql } from '../store/state/kinds/volumes.ts'

interface BackupSources {
  readonly store: Store
  readonly keys: NodeKeys
  readonly replicator: ReplicatedBundles
  readonly bodies: ReplicatedBodies
  readonly packs: Packs
  /** Returns the volumes of which it could not take a snapshot. */
  readonly snapshotVolumes: () => Promise<readonly string[] | undefined>
  readonly log: Logger
}

/** Interval at which a backup's bundles are protected from collection during a slow download. */
const keepEveryMs = 5 * 60_000

export function makeBackups(sources: BackupSources): Backups {
  return {
    open: async () => {
      const staleVolumes = (await sources.snapshotVolumes()) ?? []
      // A call that is waiting in the snapshot may finish and be deleted meanwhile; keep its body.
      const { queue } = sources.store
      const bodies = [...queue.files()].filter(hash => queue.bodies.touch(hash))
      const snapshot = await sources.store.snapshots.take()
      try {
        return { ...(await buildBackup(sources, snapshot, bodies)), staleVolumes }
      } catch (cause) {
        await snapshot[Symbol.asyncDispose]()
        throw cause
      }
    },
  }
}

async function buildBackup(
  sources: BackupSources,
  snapshot: TakenSnapshot,
  bodiesBefore: readonly string[],
): Promise<Backup> {
  const { store, keys } = sources
  const damaged: string[] = []
  await using held = new AsyncDisposableStack()
  const packs = await collectPacks(sources, snapshot, held, damaged)
  const { bundles, missing } = await collectBundles(sources, snapshot.bundles, damaged)
  const bodies = await collectBodies(sources, bodiesBefore, damaged)
  if (damaged.length > 0) sources.log.error({ damaged }, 'backup omits damaged files')
  const files = store.queue.bodies
  const { clusterId, nodeId } = store.identity
  const parts = [
    partOfBytes(secretsKeyFile, keys.secrets.exportKey()),
    partOfBytes(tokenFile, new TextEncoder().encode(`${keys.adminTokens.current.text}\n`)),
    ...bundles,
    ...packs,
    ...bodies.map(hash => partOfBody(hash, files.sizeOf(hash) ?? 0, () => files.read(hash))),
  ]
  const origin = { version, clusterId, nodeId, createdMs: Date.now() }
  held.use(snapshot)
  const keepFiles = (): void => {
    for (const hash of snapshot.bundles) store.bundles.touch(hash)
    for (const hash of bodies) files.touch(hash)
  }
  held.use(every(systemClock, 'keeping the files of a backup', keepEveryMs, keepFiles))
  return {
    body: disposeAfter(exportBackup(snapshot, origin, parts, missing), held.move()),
    index: snapshot.index,
    fileName: `fnd-${snapshot.index}.backup`,
    missing,
    damaged,
  }
}

/**
 * Fetches the bundles that this node lacks. A bundle that no node has is left out, because the rest
 * is still worth saving. Rejects with `bundle-unreachable` if an unreachable node may have one.
 */
async function collectBundles(
  { store, replicator, log }: BackupSources,
  hashes: readonly string[],
  damaged: string[],
) {
  const bundles: BackupPart[] = []
  const missing: string[] = []
  const trees: string[] = []
  for (const hash of hashes) {
    const isHeld = await tryFetch(replicator.ensureWhole(hash), damaged)
    if (store.bundles.trees.touch(hash)) {
      trees.push(hash)
      continue
    }
    const tar = isHeld ? store.bundles.tar(hash) : undefined
    if (tar === undefined) {
      missing.push(hash)
      continue
    }
    store.bundles.touch(hash)
    bundles.push(partOfBundle(hash, tar.bytes, () => mustTar(store, hash)))
  }
  if (missing.length > 0) log.warn({ bundles: missing }, 'backup omits bundles that no node has')
  const { partsOfTrees } = await import('../store/bundles/trees/archive.ts')
  return { bundles: [...bundles, ...(await partsOfTrees(store.bundles.trees, trees))], missing }
}

/** Hashes of the bodies of queued calls. As with bundles, only what no node has is left out. */
async function collectBodies(
  { store, bodies, log }: BackupSources,
  before: readonly string[],
  damaged: string[],
) {
  const hashes = [...new Set([...before, ...store.queue.files()])]
  const held: string[] = []
  for (const hash of hashes) {
    if (await tryFetch(bodies.ensure(hash), damaged)) held.push(hash)
    await new Promise(resolve => setImmediate(resolve))
  }
  const count = hashes.length - held.length
  if (count > 0) log.warn({ count }, 'backup omits call bodies that no node has')
  return held
}

/** The last snapshot of each volume. `held` protects its packs from collection. */
async function collectPacks(
  { packs }: BackupSources,
  snapshot: TakenSnapshot,
  held: AsyncDisposableStack,
  damaged: string[],
): Promise<BackupPart[]> {
  using db = new Database(snapshot.path, { readonly: true })
  const rows = db.query<{ record: string }, []>(lastSnapshotsSql).all()
  const sizes = new Map(
    rows.flatMap(({ record }) => Object.entries<number>(JSON.parse(record).packs)),
  )
  held.use(packs.keep([...sizes.keys()]))
  const parts: BackupPart[] = []
  for (const [sha256, bytes] of sizes) {
    try {
      await packs.ensure(sha256)
      parts.push({ path: `packs/${sha256}`, bytes, sha256, chunks: () => packs.files.read(sha256) })
    } catch (cause) {
      if (!['pack-damaged', 'pack-not-found'].includes(Object(cause).code)) throw cause
      damaged.push(packs.replicator.kind.describe(sha256))
    }
  }
  return parts
}

/** False if no node has a good copy. Adds the description of a damaged file to `damaged`. */
async function tryFetch(fetching: Promise<void>, damaged: string[]): Promise<boolean> {
  try {
    await fetching
    return true
  } catch (cause) {
    if (!(cause instanceof FndError)) throw cause
    const { code, detail = '' } = cause
    if (code === 'bundle-damaged' || code === 'body-damaged') damaged.push(detail)
    else if (code !== 'bundle-not-found' && code !== 'body-not-found') throw cause
    return false
  }
}

function mustTar(store: Store, hash: string): AsyncIterable<Uint8Array> {
  const tar = store.bundles.tar(hash)
  if (tar === undefined) throw new FndError('backup-failed', { detail: `${hash} was removed` })
  return tar.chunks
}
