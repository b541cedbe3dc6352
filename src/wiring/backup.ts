/** Wires backups: a snapshot of the state, the bundles that it needs, and the keys. */

import { ensureAdminToken, tokenFile } from '../api/auth.ts'
import type { Backup, Backups } from '../api/fnd/backup.ts'
import type { BodyReplicator } from '../cluster/bodies.ts'
import type { BundleReplicator } from '../cluster/bundles/replicator.ts'
import { FndError } from '../errors.ts'
import type { Logger } from '../log.ts'
import type { Store } from '../store/replica.ts'
import type { SecretBox } from '../store/secrets.ts'
import {
  type BackupPart,
  exportBackup,
  partOfBody,
  partOfBundle,
  partOfBytes,
} from '../store/snapshot/backup.ts'
import type { TakenSnapshot } from '../store/snapshot/snapshots.ts'
import { version } from '../version.ts'

interface BackupSources {
  readonly dataDir: string
  readonly store: Store
  readonly secrets: SecretBox
  readonly replicator: BundleReplicator
  readonly bodies: BodyReplicator
  readonly log: Logger
}

/** Interval at which a backup's bundles are protected from collection during a slow download. */
const keepEveryMs = 5 * 60_000

export function backupsOf(sources: BackupSources): Backups {
  return {
    open: async () => {
      // Calls may end, and be forgotten, while the snapshot that has them waiting is made.
      const { queue } = sources.store
      const bodies = [...queue.files()].filter(hash => queue.bodies.keep(hash))
      const snapshot = await sources.store.snapshots.take()
      try {
        return await backupOf(sources, snapshot, bodies)
      } catch (cause) {
        await snapshot[Symbol.asyncDispose]()
        throw cause
      }
    },
  }
}

async function backupOf(
  sources: BackupSources,
  snapshot: TakenSnapshot,
  bodiesBefore: readonly string[],
): Promise<Backup> {
  const { dataDir, store, secrets } = sources
  const { bundles, missing } = await bundlesOf(sources, snapshot.bundles)
  const bodies = await bodiesOf(sources, bodiesBefore)
  const files = store.queue.bodies
  const { clusterId, nodeId } = store.identity
  const parts = [
    partOfBytes('secrets.key', secrets.shared()),
    partOfBytes(tokenFile, new TextEncoder().encode(`${ensureAdminToken(dataDir)}\n`)),
    ...bundles,
    ...bodies.map(hash => partOfBody(hash, files.sizeOf(hash) ?? 0, () => files.read(hash))),
  ]
  const origin = { version, clusterId, nodeId, createdMs: Date.now() }
  const held = new AsyncDisposableStack()
  held.use(snapshot)
  const keeping = setInterval(() => {
    for (const hash of snapshot.bundles) store.bundles.keep(hash)
    for (const hash of bodies) files.keep(hash)
  }, keepEveryMs)
  held.defer(() => clearInterval(keeping))
  return {
    body: disposing(exportBackup(snapshot, origin, parts, missing), held),
    index: snapshot.index,
    fileName: `fnd-${snapshot.index}.backup`,
    missing,
  }
}

/**
 * Fetches what this node does not have. Those that are lost, on all nodes, are left out: the rest
 * is worth saving. Rejects with `bundle-unreachable` when another node may have one.
 */
async function bundlesOf({ store, replicator, log }: BackupSources, hashes: readonly string[]) {
  const bundles: BackupPart[] = []
  const missing: string[] = []
  for (const hash of hashes) {
    const tar = (await isHad(replicator, hash)) ? store.bundles.tar(hash) : undefined
    if (tar === undefined) {
      missing.push(hash)
      continue
    }
    store.bundles.keep(hash)
    bundles.push(partOfBundle(hash, tar.bytes, () => mustTar(store, hash)))
  }
  if (missing.length > 0) log.warn({ bundles: missing }, 'a backup lacks bundles that no node has')
  return { bundles, missing }
}

/** Hashes of the bodies of queued calls. As with bundles, only what no node has is left out. */
async function bodiesOf({ store, bodies, log }: BackupSources, before: readonly string[]) {
  const hashes = [...new Set([...before, ...store.queue.files()])]
  const failures = await bodies.repair(hashes)
  for (const failure of failures) if (failure.code !== 'body-not-found') throw failure
  if (failures.length > 0) log.warn({ count: failures.length }, 'a backup lacks bodies of calls')
  return hashes.filter(hash => store.queue.bodies.keep(hash))
}

async function isHad(replicator: BundleReplicator, hash: string): Promise<boolean> {
  try {
    await replicator.ensure(hash)
    return true
  } catch (cause) {
    if (cause instanceof FndError && cause.code === 'bundle-not-found') return false
    throw cause
  }
}

function mustTar(store: Store, hash: string): AsyncIterable<Uint8Array> {
  const tar = store.bundles.tar(hash)
  if (tar === undefined) throw new FndError('backup-failed', { detail: `${hash} was removed` })
  return tar.chunks
}

/** Disposes of `held` when the body has been read, or is dropped unread. */
function disposing(
  body: AsyncGenerator<Uint8Array>,
  held: AsyncDisposable,
): AsyncIterable<Uint8Array> {
  const end = async (): Promise<IteratorResult<Uint8Array>> => {
    await body.return(undefined)
    await held[Symbol.asyncDispose]()
    return { done: true, value: undefined }
  }
  const next = async (): Promise<IteratorResult<Uint8Array>> => {
    try {
      const step = await body.next()
      return step.done === true ? await end() : step
    } catch (cause) {
      await end()
      throw cause
    }
  }
  return { [Symbol.asyncIterator]: () => ({ next, return: end }) }
}
