/** The rows of releases, and of the deploys that have not saved one. */

import type { OpenDeploy, Release } from '../../../model/releases/release.ts'
import { type Rows, type Tx, text } from '../rows.ts'

/** `open_deploys` has the app's name, because a first deploy begins before its app exists. */
export const releasesTables = `
CREATE TABLE IF NOT EXISTS releases (
  app_id TEXT NOT NULL REFERENCES apps (id) ON DELETE CASCADE, number INTEGER NOT NULL,
  kind TEXT NOT NULL, release TEXT NOT NULL, PRIMARY KEY (app_id, number)
) STRICT, WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS releases_by_kind ON releases (app_id, kind, number);
CREATE TABLE IF NOT EXISTS open_deploys (
  app TEXT NOT NULL, id TEXT NOT NULL, at_ms INTEGER NOT NULL, deploy TEXT NOT NULL,
  PRIMARY KEY (app, id)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER IF NOT EXISTS open_deploys_of_deleted_app AFTER DELETE ON apps BEGIN
  DELETE FROM open_deploys WHERE app = old.name;
END;`

// These constants decide what applying a command does: a change needs a new command version.
const openDeploysKept = 20
const keptWithoutAppMs = 86_400_000

/** Newest first. */
export function releasesOf(rows: Rows, appId: string): Release[] {
  const sql = 'SELECT * FROM releases WHERE app_id = ? ORDER BY number DESC'
  return rows.all(sql, appId).map(row => JSON.parse(text(row, 'release')))
}

export function findNewestRelease(rows: Rows, appId: string): Release | undefined {
  const sql = `SELECT * FROM releases WHERE app_id = ? AND kind <> 'record'
    ORDER BY number DESC LIMIT 1`
  const row = rows.get(sql, appId)
  return row && JSON.parse(text(row, 'release'))
}

export function nextReleaseNumber(rows: Rows, appId: string): number {
  const sql = 'SELECT max(number) AS last FROM releases WHERE app_id = ?'
  return Number(rows.get(sql, appId)?.last ?? 0) + 1
}

export function putRelease(tx: Tx, appId: string, release: Release): void {
  const sql = 'REPLACE INTO releases VALUES (?, ?, ?, ?)'
  tx.run(sql, appId, release.number, release.kind, JSON.stringify(release))
}

/** Newest first. */
export function openDeploysOf(rows: Rows, app: string): OpenDeploy[] {
  const sql = 'SELECT * FROM open_deploys WHERE app = ? ORDER BY at_ms DESC, id DESC'
  return rows.all(sql, app).map(row => JSON.parse(text(row, 'deploy')))
}

export function putOpenDeploy(tx: Tx, app: string, deploy: OpenDeploy): void {
  const sql = 'REPLACE INTO open_deploys VALUES (?, ?, ?, ?)'
  tx.run(sql, app, deploy.id, deploy.atMs, JSON.stringify(deploy))
}

export function removeOpenDeploy(tx: Tx, app: string, id: string): void {
  tx.run('DELETE FROM open_deploys WHERE app = ? AND id = ?', app, id)
}

/** Spares the first deploy that has changed something, and the first that has snapshots. */
export function dropOldOpenDeploys(tx: Tx, app: string, nowMs: number): void {
  const all = openDeploysOf(tx, app)
  const newest = Math.max(...all.map(one => one.number))
  const spared = [
    all.findLast(one => one.changed.length > 0),
    all.findLast(one => one.number === newest && one.snapshots?.length),
  ]
  for (const one of all.slice(openDeploysKept))
    if (!spared.includes(one)) removeOpenDeploy(tx, app, one.id)
  const sql = 'DELETE FROM open_deploys WHERE at_ms < ? AND app NOT IN (SELECT name FROM apps)'
  tx.run(sql, nowMs - keptWithoutAppMs)
}
