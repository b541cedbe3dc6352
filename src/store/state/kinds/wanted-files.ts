/**
 * The wanted files of each app's synced volumes, and what they were before a running deploy. An
 * app has no row until its files first change, so that an upgrade changes no file.
 */

import * as is from '../../../base/shape.ts'
import {
  bundleOf,
  filesOfServices,
  isFileSource,
  type WantedFiles,
  wantedFilesSince,
} from '../../../model/named-volumes/wanted-files.ts'
import type { Fn } from '../../../model/objects.ts'
import type { OpenDeploy } from '../../../model/releases/release.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { type CommandOf, conflict, done, rule } from '../kind.ts'
import { type Rows, type Tx, text } from '../rows.ts'
import { findApp } from './apps.ts'
import { findFn } from './fns.ts'
import { findRollout } from './versions/rollouts.ts'
import { versionsOf } from './versions/versions.ts'

/** `deploy_id` is `''` for the present files, and otherwise names the deploy that replaced them. */
const tables = `
CREATE TABLE IF NOT EXISTS wanted_files (
  app_id TEXT NOT NULL REFERENCES apps (id) ON DELETE CASCADE, deploy_id TEXT NOT NULL,
  sources TEXT NOT NULL, PRIMARY KEY (app_id, deploy_id)
) STRICT, WITHOUT ROWID;`

export type WantedFilesCommand = CommandOf<typeof rules>

const rules = {
  'files.set': rule(
    wantedFilesSince,
    { appId: is.text, sources: is.array(isFileSource) },
    (tx, { appId, sources }) => {
      if (findApp(tx, appId) === undefined) return conflict('app-not-found')
      putWantedFiles(tx, appId, '', sources)
      return done()
    },
  ),
}

const queries = (rows: Rows) => ({
  /** Undefined if the app's files have not changed since a release that did not store them. */
  storedWantedFiles: (appId: string) => findWantedFiles(rows, appId, ''),
  /** Without a row, these are the files of the versions that the app's services run. */
  wantedFiles: (appId: string): WantedFiles =>
    findWantedFiles(rows, appId, '') ?? presumedFilesOf(rows, servicesOf(rows, appId)),
  /** Undefined if that deploy has not changed them. */
  filesBeforeDeploy: (appId: string, deploy: OpenDeploy) =>
    findWantedFiles(rows, appId, deployKeyOf(deploy)),
})

const damage: DamagePolicies<typeof tables> = { wanted_files: { row: 'absent' } }

export const wantedFiles = { tables, damage, rules, queries }

export function findWantedFiles(
  rows: Rows,
  appId: string,
  deployId: string,
): WantedFiles | undefined {
  const sql = 'SELECT * FROM wanted_files WHERE app_id = ? AND deploy_id = ?'
  const row = rows.get(sql, appId, deployId)
  return row && JSON.parse(text(row, 'sources'))
}

export function putWantedFiles(
  tx: Tx,
  appId: string,
  deployId: string,
  sources: WantedFiles,
): void {
  tx.run('REPLACE INTO wanted_files VALUES (?, ?, ?)', appId, deployId, JSON.stringify(sources))
}

/** The function as it is to run, which is with its former settings after a failed rollout. */
export function serviceOf(rows: Rows, fnId: string): Fn | undefined {
  const fn = findFn(rows, fnId)
  const rollout = fn && findRollout(rows, fnId)
  return fn && rollout?.failure ? { ...fn, annotations: rollout.previous.annotations } : fn
}

export function servicesOf(rows: Rows, appId: string): Fn[] {
  const ids = rows.all('SELECT id FROM fns WHERE app_id = ? ORDER BY name', appId)
  return ids.flatMap(row => serviceOf(rows, text(row, 'id')) ?? [])
}

/** The record of a client without a lock has no ID. */
export function deployKeyOf({ id, number }: Pick<OpenDeploy, 'id' | 'number'>): string {
  return id || `#${number}`
}

/** The files of an app without a row. The newest come first, since a deploy may skip a service. */
export function presumedFilesOf(rows: Rows, services: readonly Fn[]): WantedFiles {
  const deployedMsOf = (service: Fn): number => {
    const fn = findFn(rows, service.id)
    const isSame = (annotations: Fn['annotations']): boolean =>
      bundleOf({ ...service, annotations }) === bundleOf(service)
    const versions = fn ? versionsOf(rows, fn) : []
    return versions.find(({ content }) => isSame(content.annotations))?.createdMs ?? 0
  }
  const ranked = services
    .filter(service => bundleOf(service) !== undefined)
    .map(service => ({ service, atMs: deployedMsOf(service) }))
    .sort((a, b) => b.atMs - a.atMs || (a.service.name < b.service.name ? -1 : 1))
  return filesOfServices(ranked.map(({ service }) => service))
}
