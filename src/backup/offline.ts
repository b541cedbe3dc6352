/**
 * Operations on a data directory that no server has open: inspect, recover and restore. All throw
 * `StartError` if the directory is in use or damaged.
 */

import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { StartError } from '../base/errors.ts'
import { readStoredCa, removeClusterFiles } from '../cluster/join/ca.ts'
import {
  isMarkedRemoved,
  unmarkRemoved,
  unmarkSuperseded,
  whySuperseded,
} from '../cluster/recovery/markers.ts'
import { makeProof } from '../cluster/recovery/proof.ts'
import { saveAdminToken } from '../keys/token-file.ts'
import { KeyWrapper } from '../keys/wrapper.ts'
import { schedulesOf } from '../model/schedules/schedule.ts'
import { Bundles } from '../store/bundles/bundles.ts'
import { withAppName } from '../store/damage/damage.ts'
import { RepairNotes } from '../store/damage/notes.ts'
import { dropDamage, findDamage } from '../store/damage/salvage.ts'
import { DataLock } from '../store/disk/lock.ts'
import { usePrivateUmask } from '../store/disk/modes.ts'
import { JournaledLog } from '../store/log/log.ts'
import { SecretBox } from '../store/secrets.ts'
import { type BackupSource, bundleHashOf } from '../store/snapshot/backup.ts'
import { recoverStore } from '../store/snapshot/recover.ts'
import {
  checkNoUnfinishedRestore,
  isFreeToRestore,
  restoreBackup as restore,
} from '../store/snapshot/restore.ts'
import { StateDb } from '../store/state/db.ts'
import { findAdminToken } from '../store/state/kinds/access/admin-token.ts'
import { revokeJoinTokens } from '../store/state/kinds/access/join-tokens.ts'
import { offsite, recordRestore } from '../store/state/kinds/offsite.ts'
import { setQueuePaused } from '../store/state/kinds/pause.ts'
import { addRecovery, forgetRecoveries } from '../store/state/kinds/recoveries.ts'
import { findSecretsKey } from '../store/state/kinds/secrets/secrets-key.ts'
import { imagesSql, referencedBundles } from '../store/state/references.ts'
import { map, type Tx, text } from '../store/state/rows.ts'
import { waitingUploadsIn } from '../volumes/uploads/sets.ts'
import { findLosses, type Loss, mayLackSavedData } from './losses.ts'
import {
  claimVolumes,
  listReplicaGroups,
  locateVolumes,
  type StoredGroup,
  type VolumeWhereabouts,
} from './recovered-volumes.ts'

export { isFreeToRestore }

export interface DataSummary {
  readonly clusterId: string
  readonly nodeId: number
  /** Voters of the applied configuration. */
  readonly voters: readonly number[]
  readonly appliedIndex: number
  /** Known to be committed. */
  readonly commitIndex: number
  readonly lastIndex: number
  readonly lastTerm: number
  /** Another node of this cluster has already been recovered. */
  readonly isSuperseded: boolean
  /** The node has erased its keys, because it was removed from its cluster. */
  readonly isRemoved: boolean
  /** Names of the damaged items, which a recovery drops. */
  readonly damaged: readonly string[]
  readonly volumes: readonly VolumeWhereabouts[]
  /** Files that containers have written to their uploads have not reached a volume yet. */
  readonly hasWaitingUploads: boolean
}

export interface Restored {
  /** A new id, so that members of the old cluster are rejected. */
  readonly clusterId: string
  readonly nodeId: number
  /** The last entry that is kept. */
  readonly index: number
  /** Hashes of missing bundles. The functions that use them must be deployed again. */
  readonly missing: readonly string[]
}

export interface Recovered extends Restored {
  readonly volumes: readonly VolumeWhereabouts[]
}

export interface RestoredBackup extends Restored {
  /** What the backup lacks, apart from `missing`. */
  readonly gaps: readonly string[]
  /** Queued calls and schedules do not run until `fnd calls resume`. */
  readonly paused: boolean
  /** Unfinished queued calls, including delayed ones. */
  readonly calls: number
  readonly schedules: number
  /** The original made off-site backups, which the copy does not continue by itself. */
  readonly hasOffsite: boolean
  /** What cannot be used, whether the backup lacked it or its source has lost it. */
  readonly losses: readonly Loss[]
  readonly groups: readonly StoredGroup[]
}

/** Reads a data directory without changing its contents. */
export async function inspectData(dataDir: string): Promise<DataSummary> {
  usePrivateUmask()
  const storeDir = mustHoldData(dataDir)
  using _lock = new DataLock(dataDir)
  using db = new StateDb(join(storeDir, 'state.db'))
  const log = await openLog(storeDir)
  try {
    const { identity, lastIndex, hardState } = log
    const { appliedIndex, confState } = db
    const damaged = findDamage(storeDir, log).map(one => withAppName(one, db.rows).name)
    return {
      clusterId: identity.clusterId,
      nodeId: identity.nodeId,
      voters: confState.voters,
      appliedIndex,
      commitIndex: Math.max(hardState.commit, appliedIndex),
      lastIndex,
      lastTerm: log.term(lastIndex) ?? 0,
      isSuperseded: whySuperseded(dataDir) !== undefined,
      isRemoved: isMarkedRemoved(dataDir),
      damaged,
      volumes: locateVolumes(db.rows, dataDir),
      hasWaitingUploads: waitingUploadsIn(dataDir).length > 0,
    }
  } finally {
    await log.close()
  }
}

/**
 * Makes the node the only voter of a new cluster, and treats its whole log as committed. After an
 * interrupted recovery, the node does not start until the recovery is repeated.
 */
export async function recoverData(dataDir: string): Promise<Recovered> {
  usePrivateUmask()
  const storeDir = mustHoldData(dataDir)
  using _lock = new DataLock(dataDir)
  const log = await openLog(storeDir)
  await dropDamage(storeDir, log).finally(() => log.close())
  const clusterId = randomUUID()
  let volumes: VolumeWhereabouts[] = []
  const { identity, index } = await recoverStore({
    storeDir,
    clusterId,
    uuid: randomUUID(),
    amend: (tx, nodeId) => {
      claimVolumes(tx, dataDir, nodeId)
      volumes = locateVolumes(tx, dataDir)
      recordRecovery(tx, dataDir, nodeId)
      saveRotatedKeys(tx, dataDir)
      recordRestore(tx)
      revokeJoinTokens(tx)
    },
  })
  await unmarkSuperseded(dataDir)
  await unmarkRemoved(dataDir)
  await new RepairNotes(dataDir).clear()
  // Removes the old cluster's certificates; the next start creates a new CA. This comes last: the
  // new log does not start with the old certificates, so an interrupted recovery is detected.
  await removeClusterFiles(dataDir)
  return {
    clusterId,
    nodeId: identity.nodeId,
    index,
    missing: await missingBundles(dataDir),
    volumes,
  }
}

/**
 * `dataDir` must be empty or absent, and nothing is left in it after a failure. Also throws
 * `FndError` `backup-invalid` for a damaged file.
 */
export async function restoreBackup(
  source: BackupSource,
  dataDir: string,
  isPaused: boolean,
): Promise<RestoredBackup> {
  usePrivateUmask()
  const clusterId = randomUUID()
  const { unpackLargeVolume } = await import('./large-volumes.ts')
  let schedules = 0
  let hasOffsite = false
  let groups: StoredGroup[] = []
  const { head, lost, recovered } = await restore(source, dataDir, {
    clusterId,
    uuid: randomUUID(),
    unpackLargeVolume,
    amend: (tx, imported) => {
      setQueuePaused(tx, isPaused)
      // A copy must not contact the machines of the original.
      forgetRecoveries(tx)
      revokeJoinTokens(tx)
      recordRestore(tx, {
        damaged: imported.lost.flatMap(({ lostObject }) => lostObject ?? []),
        earlierPointsMayHaveMore: imported.lost.length > 0 || mayLackSavedData(imported.head),
      })
      hasOffsite = offsite.queries(tx).hasOffsite()
      groups = listReplicaGroups(tx)
      const fns = tx.all('SELECT annotations FROM fns')
      schedules = fns.flatMap(row => schedulesOf(map(row, 'annotations'))).length
    },
  })
  const { identity, index, waitingCalls: calls } = recovered
  const { gaps = [] } = head
  return {
    clusterId,
    nodeId: identity.nodeId,
    index,
    missing: [...head.missing, ...lost.flatMap(file => bundleHashOf(file) ?? [])],
    gaps,
    paused: isPaused,
    calls,
    schedules,
    hasOffsite,
    groups,
    losses: findLosses(dataDir, { head, lost }),
  }
}

/** Signs the proof that stops the old members, while their CA key is still available. */
function recordRecovery(tx: Tx, dataDir: string, nodeId: number): void {
  const old = readStoredCa(dataDir)
  const addresses = tx.all('SELECT peer_address FROM nodes').map(row => text(row, 'peer_address'))
  if (old === undefined || addresses.length < 2) return
  const proof = makeProof(old.key, nodeId, Date.now())
  addRecovery(tx, { authority: old.certificate, addresses, proof })
}

/** The rest of the log may have held a rotation, which only the old CA's key can decrypt. */
function saveRotatedKeys(tx: Tx, dataDir: string): void {
  const old = readStoredCa(dataDir)
  if (old === undefined) return
  const wrapper = new KeyWrapper(old.key)
  const ring = wrapper.unwrapRing(findSecretsKey(tx))
  if (ring !== undefined) new SecretBox(dataDir).adopt(ring)
  const admin = wrapper.unwrapAdminToken(findAdminToken(tx))
  if (admin !== undefined) saveAdminToken(dataDir, admin.current.text)
}

function mustHoldData(dataDir: string): string {
  const storeDir = join(dataDir, 'store')
  const exists = ['state.db', 'log.mdb'].every(name => existsSync(join(storeDir, name)))
  if (!exists) {
    throw new StartError(
      `${dataDir} is not an fnd data directory. Pass the server's directory with --data or FND_DATA.`,
    )
  }
  checkNoUnfinishedRestore(dataDir)
  return storeDir
}

async function missingBundles(dataDir: string): Promise<readonly string[]> {
  using db = new StateDb(join(dataDir, 'store', 'state.db'))
  await using bundles = new Bundles(join(dataDir, 'bundles'))
  return referencedBundles(db.rows.all(imagesSql)).filter(hash => bundles.get(hash) === undefined)
}

function openLog(dir: string): Promise<JournaledLog> {
  return JournaledLog.open({ dir, identity: mustHaveIdentity, freeBytesMin: 0 })
}

function mustHaveIdentity(): never {
  throw new StartError(
    'The Raft log is empty: this node never was a member. Use the data directory of another node.',
  )
}
