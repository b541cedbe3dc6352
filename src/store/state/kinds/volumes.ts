/** Volumes and their snapshots. They refer to no function, because they outlive it. */

import { assert } from '../../../base/errors.ts'
import * as is from '../../../base/shape.ts'
import { isDirsByName } from '../../../model/named-volumes/layout.ts'
import { rankNodes } from '../../../model/named-volumes/placement.ts'
import {
  appendToRow,
  findSnapshot,
  lastOfRow,
  numbersOfRow,
  packsOfRow,
  removeFromRow,
  type SnapshotRow,
  sharesRow,
} from '../../../model/volumes/snapshot-rows.ts'
import {
  changedVolume,
  isVolumeChange,
  namedVolumesSince,
  nextSnapshotNumber,
  type StoredSnapshot,
  snapshotDeletionSince,
  type Volume,
  type VolumeChange,
  type VolumeSnapshot,
  volumesSince,
} from '../../../model/volumes/volume.ts'
import type { Applied } from '../applied.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { conflict, done, rule } from '../kind.ts'
import { type Row, type Rows, type Tx, text } from '../rows.ts'

const tables = `
CREATE TABLE IF NOT EXISTS volumes (
  id TEXT PRIMARY KEY NOT NULL,
  name TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS volume_snapshots (
  volume_id TEXT NOT NULL REFERENCES volumes (id) ON DELETE CASCADE,
  number INTEGER NOT NULL,
  record TEXT NOT NULL,
  PRIMARY KEY (volume_id, number)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS volume_packs (
  hash TEXT NOT NULL,
  volume_id TEXT NOT NULL REFERENCES volumes (id) ON DELETE CASCADE,
  PRIMARY KEY (hash, volume_id)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS deleted_volumes (id TEXT PRIMARY KEY NOT NULL) STRICT, WITHOUT ROWID;`

/** The last snapshot of each volume. This query runs on the state in a backup. */
export const lastSnapshotsSql = `SELECT id, name,
  (SELECT s.record FROM volume_snapshots s WHERE volume_id = id ORDER BY number DESC) AS last
  FROM volumes ORDER BY name`

const changed = done([
  { kind: 'table', id: 'volumes' },
  { kind: 'table', id: 'volume_packs' },
])
/** Most frequent snapshots release no pack, so nobody has to read the list of all packs again. */
const appended = done([{ kind: 'table', id: 'volumes' }])
/** An id names a directory. */
const isId = is.where(is.text, id => /^[\w-]{1,64}$/.test(id))
const createShape = {
  id: isId,
  name: is.text,
  home: is.positive,
  /** The best of these nodes replaces `home`, so that volumes which are created at once spread. */
  choice: is.optional(is.object({ nodes: is.array(is.positive), apartFrom: is.array(is.text) })),
}
const changeShape = { id: is.text, revision: is.count, change: isVolumeChange }
const deletionShape = { id: is.text, revision: is.count, numbers: is.array(is.positive) }
const namingShape = { id: is.text, names: isDirsByName, replaces: is.boolean }

const rules = {
  'volume.create': rule(volumesSince, createShape, createVolume),
  'volume.change': rule(volumesSince, changeShape, changeVolume),
  'volume.name': rule(namedVolumesSince, namingShape, nameDirectories),
  'volume.snapshots.delete': rule(snapshotDeletionSince, deletionShape, deleteSnapshots),
  'volume.delete': rule(volumesSince, { id: is.text }, (tx, { id }) => {
    if (findVolume(tx, id) === undefined) return conflict('volume-not-found')
    tx.run('DELETE FROM volumes WHERE id = ?', id)
    // A node deletes files only for this row, and never because a row is missing.
    tx.run('REPLACE INTO deleted_volumes VALUES (?)', id)
    return changed
  }),
}

const queries = (rows: Rows) => ({
  volumes: () => allVolumes(rows),
  /** Oldest first. */
  volumeSnapshots: (id: string) => snapshotsOf(rows, id),
  volumePacks: () =>
    rows.all('SELECT DISTINCT hash FROM volume_packs').map(row => text(row, 'hash')),
  /** The names of the volumes whose snapshots need the pack. */
  volumesOfPack: (hash: string) =>
    rows
      .all('SELECT name FROM volume_packs JOIN volumes ON id = volume_id WHERE hash = ?', hash)
      .map(row => text(row, 'name')),
  hasHadVolumes: () =>
    rows.get('SELECT 1 FROM volumes UNION ALL SELECT 1 FROM deleted_volumes') !== undefined,
  isVolumeDeleted: (id: string) =>
    rows.get('SELECT * FROM deleted_volumes WHERE id = ?', id) !== undefined,
})

const damage: DamagePolicies<typeof tables> = {
  // Without the row, the function would get a new and empty volume unasked.
  volumes: { row: 'blocks-start' },
  volume_snapshots: { row: 'unlisted' },
  volume_packs: { row: 'refused' },
  deleted_volumes: { row: 'absent' },
}

export const volumes = { tables, damage, rules, queries }

/**
 * For a restored backup, which has one snapshot of each volume and no directory. `newer` has those
 * that were taken after its state, by the id of their volume.
 */
export function adoptVolumes(
  tx: Tx,
  nodeId: number,
  newer: Readonly<Record<string, StoredSnapshot>>,
): void {
  for (let old of allVolumes(tx)) {
    const snapshot = newer[old.id]
    if (snapshot !== undefined) {
      addSnapshot(tx, old.id, snapshot)
      old = { ...old, last: withoutPacks(snapshot) }
    }
    putVolume(tx, changedVolume(old, { do: 'take-over', to: nodeId }) ?? old)
    dropSnapshots(tx, old.id, snapshotsOf(tx, old.id).flatMap(numbersOfRow).slice(0, -1))
  }
}

/** For an adopted volume whose directory the caller builds from the returned snapshot. */
export function openWithoutSnapshots(
  tx: Tx,
  id: string,
): { epoch: number; snapshot: StoredSnapshot } {
  const volume = findVolume(tx, id)
  const [snapshot] = snapshotsOf(tx, id)
  assert(isId(id) && volume !== undefined && snapshot !== undefined, 'the volume has been adopted')
  dropSnapshots(tx, id, [snapshot.number])
  putVolume(tx, { ...volume, phase: 'open', last: undefined, highestNumber: snapshot.number })
  return { epoch: volume.epoch, snapshot }
}

function createVolume(tx: Tx, command: is.Fields<typeof createShape>): Applied {
  const { id, name, choice } = command
  const taken = tx.get('SELECT 1 FROM volumes WHERE id = ? OR name = ?', id, name.toWellFormed())
  if (taken !== undefined) return conflict('volume-changed')
  const [home = command.home] = choice
    ? rankNodes(choice.nodes, allVolumes(tx), choice.apartFrom)
    : []
  const volume: Volume = {
    id,
    name,
    home,
    revision: 0,
    epoch: 1,
    savedEpochs: [],
    phase: 'arriving',
    lease: 'off',
  }
  tx.run('INSERT INTO volumes VALUES (?, ?, ?)', id, name.toWellFormed(), JSON.stringify(volume))
  return changed
}

function changeVolume(tx: Tx, { id, revision, change }: is.Fields<typeof changeShape>): Applied {
  const old = findVolume(tx, id)
  if (old === undefined) return conflict('volume-not-found')
  let next = old.revision === revision ? changedVolume(old, change) : undefined
  if (next === undefined) return conflict('volume-changed')
  // A node that has been drained of its volumes may be removed at any moment.
  const isActive = tx.get('SELECT * FROM nodes WHERE id = ?', next.home)?.state === 'active'
  if (next.home !== old.home && !isActive) return conflict('node-draining')
  if (change.do === 'snapshot') {
    const previous = sharesRow(old.last, change.snapshot) ? lastRowOf(tx, old) : undefined
    addSnapshot(tx, id, { ...change.snapshot, packs: change.packs }, previous)
    if (previous !== undefined && change.drops.length === 0) {
      putVolume(tx, next)
      return appended
    }
    dropSnapshots(tx, id, change.drops)
  }
  const restores = restoredBy(old, change)
  if (restores !== undefined) {
    const restored = findSnapshot(snapshotsOf(tx, id), restores)
    if (restored === undefined || old.last === undefined) return conflict('volume-not-found')
    const { root, sizes, packs } = restored
    const { atMs } = change.do === 'hand-over' ? old.last : restored
    const number = nextSnapshotNumber(old)
    const last = {
      number,
      atMs,
      reason: 'restore',
      root,
      sizes,
      copiedBytes: 0,
      pauseMs: 0,
    } as const
    addSnapshot(tx, id, { ...last, packs })
    next = { ...next, last }
  }
  putVolume(tx, next)
  return changed
}

/** Only a restore or a merge `replaces` what a name stands for, because it brings the files. */
function nameDirectories(tx: Tx, { id, names, replaces }: is.Fields<typeof namingShape>): Applied {
  const volume = findVolume(tx, id)
  if (volume === undefined) return conflict('volume-not-found')
  const [app] = volume.name.split('/')
  for (const row of allVolumes(tx).filter(({ name }) => name.startsWith(`${app}/`))) {
    const all = Object.entries(row.names ?? {})
    const staying = all.filter(
      ([name, dir]) => !Object.hasOwn(names, name) || (row.id === id && names[name] === dir),
    )
    if (staying.length === all.length) continue
    if (!replaces) return conflict('volume-refused')
    putVolume(tx, { ...row, names: Object.fromEntries(staying) })
  }
  putVolume(tx, { ...volume, names: { ...volume.names, ...names } })
  return changed
}

function deleteSnapshots(
  tx: Tx,
  { id, revision, numbers }: is.Fields<typeof deletionShape>,
): Applied {
  const old = findVolume(tx, id)
  if (old === undefined) return conflict('volume-not-found')
  if (old.revision !== revision) return conflict('volume-changed')
  if (numbers.some(number => number === old.move?.restores)) return conflict('volume-refused')
  const deletesLast = numbers.some(number => number === old.last?.number)
  // A move or a failover builds the next directory from the last snapshot.
  const needsLast = old.phase !== 'open' || tx.all('SELECT * FROM nodes').length > 1
  if (deletesLast && needsLast) return conflict('volume-refused')
  dropSnapshots(tx, id, numbers)
  // A member that has just been replaced must not get an older snapshot back.
  const newest = old.last && snapshotsOf(tx, id).at(-1)
  putVolume(tx, {
    ...old,
    // This voids a new snapshot that was proposed in reliance on the packs of the deleted ones.
    revision: revision + 1,
    last: newest && withoutPacks(newest),
    highestNumber: deletesLast ? nextSnapshotNumber(old) - 1 : old.highestNumber,
  })
  return changed
}

function withoutPacks(row: SnapshotRow): VolumeSnapshot {
  const { packs: _, ...snapshot } = lastOfRow(row)
  return snapshot
}

function restoredBy({ move }: Volume, change: VolumeChange): number | undefined {
  if (change.do === 'take-over') return change.restores
  return change.do === 'hand-over' ? move?.restores : undefined
}

/** With `previous`, the snapshot joins that row. */
function addSnapshot(tx: Tx, id: string, snapshot: StoredSnapshot, previous?: SnapshotRow): void {
  replaceRow(tx, id, previous, previous ? appendToRow(previous, snapshot) : snapshot)
  for (const hash of Object.keys(snapshot.packs)) {
    if (previous !== undefined && hash in previous.packs) continue
    tx.run('INSERT INTO volume_packs VALUES (?, ?) ON CONFLICT DO NOTHING', hash, id)
  }
}

function dropSnapshots(tx: Tx, id: string, numbers: readonly number[]): void {
  if (numbers.length === 0) return
  const dropped = new Set(numbers)
  const released = new Set<string>()
  const kept = snapshotsOf(tx, id).flatMap(row => {
    if (!numbersOfRow(row).some(number => dropped.has(number))) return row
    const rest = removeFromRow(row, dropped)
    replaceRow(tx, id, row, rest)
    for (const hash of Object.keys(packsOfRow(row))) released.add(hash)
    return rest ?? []
  })
  for (const row of kept) for (const hash of Object.keys(packsOfRow(row))) released.delete(hash)
  for (const hash of released)
    tx.run('DELETE FROM volume_packs WHERE hash = ? AND volume_id = ?', hash, id)
}

function replaceRow(tx: Tx, id: string, old?: SnapshotRow, next?: SnapshotRow): void {
  if (old !== undefined)
    tx.run('DELETE FROM volume_snapshots WHERE volume_id = ? AND number = ?', id, old.number)
  if (next !== undefined)
    tx.run('INSERT INTO volume_snapshots VALUES (?, ?, ?)', id, next.number, JSON.stringify(next))
}

export function putVolume(tx: Tx, volume: Volume): void {
  tx.run('UPDATE volumes SET record = ? WHERE id = ?', JSON.stringify(volume), volume.id)
}

function findVolume(rows: Rows, id: string): Volume | undefined {
  const row = rows.get('SELECT * FROM volumes WHERE id = ?', id)
  return row && recordOf<Volume>(row)
}

function allVolumes(rows: Rows): Volume[] {
  return rows.all('SELECT * FROM volumes ORDER BY name').map(recordOf<Volume>)
}

function lastRowOf(rows: Rows, { id, last }: Volume): SnapshotRow | undefined {
  const sql = 'SELECT * FROM volume_snapshots WHERE volume_id = ? AND number = ?'
  return rows.all(sql, id, last?.number ?? 0).map(recordOf<SnapshotRow>)[0]
}

function snapshotsOf(rows: Rows, id: string): SnapshotRow[] {
  const sql = 'SELECT * FROM volume_snapshots WHERE volume_id = ? ORDER BY number'
  return rows.all(sql, id).map(recordOf<SnapshotRow>)
}

function recordOf<T>(row: Row): T {
  return JSON.parse(text(row, 'record'))
}
