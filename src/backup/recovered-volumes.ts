/**
 * Volumes in a recovery. A home acknowledges writes without a majority, so the only copy of the
 * newest files may be in the data directory of a node that the recovery leaves behind.
 */

import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { replicaGroupSetting } from '../model/services/replica-groups.ts'
import type { Volume } from '../model/volumes/volume.ts'
import { putVolume } from '../store/state/kinds/volumes.ts'
import { type Rows, type Tx, text } from '../store/state/rows.ts'
import { volumesWithRescuedFiles } from '../volumes/outside/rescued-sets.ts'

export interface VolumeWhereabouts {
  readonly name: string
  /** Relative to a data directory. */
  readonly dir: string
  /** Whether this data directory has the newest files. If not, `home` has them. */
  readonly isHere: boolean
  /** Whether this data directory has files of an instance that have not reached the volume. */
  readonly hasWaitingFiles: boolean
  readonly home: string
  readonly homeId: number
  /** RFC 3339. */
  readonly lastSnapshotAt: string | null
}

export function locateVolumes(rows: Rows, dataDir: string): VolumeWhereabouts[] {
  const waiting = volumesWithRescuedFiles(dataDir)
  return readableVolumes(rows).map(volume => {
    const { id, name, home, last } = volume
    const nodeName = rows.get('SELECT name FROM nodes WHERE id = ?', home)?.name
    return {
      name,
      dir: join('volumes', id),
      isHere: currentEpochIn(dataDir, volume) !== undefined,
      hasWaitingFiles: waiting.includes(id),
      home: nodeName ? `${nodeName} (node ${home})` : `node ${home}`,
      homeId: home,
      lastSnapshotAt: last === undefined ? null : new Date(last.atMs).toJSON(),
    }
  })
}

export interface StoredGroup {
  readonly app: string
  readonly group: string
}

export function listReplicaGroups(rows: Rows): StoredGroup[] {
  const sql = `SELECT DISTINCT apps.name AS app, value FROM fns JOIN apps ON apps.id = app_id,
    json_each(fns.annotations) WHERE key = ? ORDER BY 1, 2`
  return rows
    .all(sql, replicaGroupSetting)
    .map(row => ({ app: text(row, 'app'), group: JSON.parse(text(row, 'value')) }))
}

/** Makes this node the home of each volume whose directory it has, or has been given. */
export function claimVolumes(tx: Tx, dataDir: string, nodeId: number): void {
  for (const volume of readableVolumes(tx)) {
    const epoch = currentEpochIn(dataDir, volume)
    if (epoch === undefined) {
      // In this state nothing moves it by itself, so the operator decides about the newer files.
      if (volume.home !== nodeId) putVolume(tx, { ...atRest(volume), savedEpochs: [] })
      continue
    }
    if (volume.home !== nodeId || volume.epoch !== epoch) {
      // The catalog describes the files and packs of the other machine.
      rmSync(join(dataDir, 'volumes', volume.id, String(epoch), 'catalog.db'), { force: true })
    }
    putVolume(tx, { ...atRest(volume), home: nodeId, epoch })
  }
}

function atRest(volume: Volume): Volume {
  return { ...volume, phase: 'open', lease: 'off', move: undefined, isSaved: undefined }
}

/** The epoch on disk is later than the row's if this node's log lacks a move or a restore. */
function currentEpochIn(dataDir: string, { id, epoch }: Volume): number | undefined {
  const dir = join(dataDir, 'volumes', id)
  const epochs = (existsSync(dir) ? readdirSync(dir) : [])
    .map(Number)
    .filter(one => one >= epoch && existsSync(join(dir, String(one), 'files')))
  return epochs.length === 0 ? undefined : Math.max(...epochs)
}

/** Before the recovery, rows may be damaged. Those are listed with the other damage. */
function readableVolumes(rows: Rows): Volume[] {
  return rows
    .all('SELECT * FROM volumes WHERE json_valid(record) ORDER BY name')
    .map((row): Volume => ({ ...JSON.parse(text(row, 'record')), id: text(row, 'id') }))
}
