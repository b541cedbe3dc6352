/**
 * The versions of functions. The current version is the function's own row, so Fn's API reads and
 * changes it; its row here has no content. A function without rows here is at version 1.
 */

import { assert } from '../../../../base/errors.ts'
import * as is from '../../../../base/shape.ts'
import type { Annotations, Fn } from '../../../../model/objects.ts'
import type { Applied } from '../../applied.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import { versionSecretsOf } from '../../deploys/version-secrets.ts'
import { type CommandOf, conflict, rule } from '../../kind.ts'
import { hasTooManyAnnotations, type Update } from '../../patch.ts'
import { clusterVersionOf, number, type Rows, sortedMap, type Tx, text } from '../../rows.ts'
import { type FnPatch, findFn, fnUpdateShape, patchedFn, putFn, updateFn } from '../fns.ts'
import { findRollout } from './rollouts.ts'
import {
  followUpdate,
  startSettingsOf,
  startSettingsSince,
  withStartSettings,
} from './start-settings.ts'
import { findUntriedVersion } from './untried-versions.ts'
import { withDroppedSchedules, withoutWaitingSchedules } from './waiting-schedules.ts'

/** The part of a function that a rollback restores. */
export type VersionContent = Pick<
  Fn,
  'image' | 'memoryMb' | 'timeoutS' | 'idleTimeoutS' | 'config' | 'annotations'
>

export interface Version {
  readonly number: number
  readonly createdMs: number
  readonly isCurrent: boolean
  /** The last version that served before this one, and the target of a rollback; 0 for none. */
  readonly previous: number
  /** The version's share of the calls. The current version gets the remainder. */
  readonly percent: number
  readonly content: VersionContent
  /** Undefined for a version that an older release has stored. It uses the current ones. */
  readonly startSettings: Annotations | undefined
  /** Set if anyone could call the version when it was replaced. */
  readonly wasPublic?: true
}

type Restorable = Pick<Version, 'content' | 'startSettings'>

export interface DeployFilter {
  readonly appId?: string | undefined
  readonly fnId?: string | undefined
  readonly fromMs: number
  /** Exclusive. */
  readonly toMs: number
}

export interface PastDeploy {
  /** `app/function` */
  readonly name: string
  readonly version: number
  readonly atMs: number
}

const percent = is.where(is.count, value => value <= 100)

export type Deploy = is.Fields<typeof deployShape>
const deployShape = {
  ...fnUpdateShape,
  /** The new version's share of the calls. Absent or 100: it becomes the current one. */
  percent: is.optional(percent),
  /** A later step changes the function's secrets, which makes a version too. Since version 11. */
  hasNewSecrets: is.optional(is.boolean),
}

export type Traffic = is.Fields<typeof trafficShape>
const trafficShape = {
  id: is.text,
  atMs: is.count,
  /** The list replaces all shares. A version with 100 becomes the current one. */
  shares: is.array(is.object({ version: is.count, percent })),
}

export type VersionCommand = CommandOf<typeof rules>

// Both constants decide what applying a command does: changing them needs a new command version.
export const versionsKept = 10
const versionedAnnotations: ReadonlySet<string> = new Set([
  'fnd.io/commands',
  'fnd.io/concurrency',
  'fnd.io/dialect',
  'fnd.io/digest',
  'fnd.io/format',
  'fnd.io/layers',
  'fnd.io/port',
  'fnd-deploy/build',
  // No command before version 10 has these.
  'fnd.io/args',
  'fnd.io/entrypoint-args',
  'fnd.io/files',
  'fnd.io/health-command',
  'fnd.io/limit-memory',
  'fnd.io/port-variable',
  'fnd.io/secret-files',
  'fnd.io/stop-signal',
  'fnd.io/tmpfs',
  'fnd.io/user',
  'fnd.io/working-dir',
  // No command before version 11 has these.
  'fnd.io/file-modes',
  'fnd.io/pids-limit',
  'fnd.io/stdin-open',
  'fnd.io/tty',
  'fnd.io/ulimits',
  'fnd.io/unset-variables',
  // No command before version 13 has these.
  'fnd.io/cap-drop',
  'fnd.io/read-only',
  'fnd.io/tmpfs-options',
])

const since = 4

const tables = `
CREATE TABLE IF NOT EXISTS versions (
  fn_id TEXT NOT NULL REFERENCES fns (id) ON DELETE CASCADE, number INTEGER NOT NULL,
  created_ms INTEGER NOT NULL, previous INTEGER NOT NULL DEFAULT 0,
  percent INTEGER NOT NULL DEFAULT 0, image TEXT, content TEXT, PRIMARY KEY (fn_id, number)
) STRICT, WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS versions_by_image ON versions (image);
CREATE INDEX IF NOT EXISTS versions_with_share ON versions (fn_id) WHERE percent > 0;`

const rules = {
  'fn.deploy': rule(since, deployShape, deployFn),
  'fn.traffic': rule(since, trafficShape, setTraffic),
}

const queries = (rows: Rows) => ({
  /** Newest first. */
  versions: (fn: Fn) => versionsOf(rows, fn),
  /** The number and time of the current version, without the cost of reading any content. */
  currentVersion(fn: Fn): Pick<Version, 'number' | 'createdMs'> {
    const sql = 'SELECT number, created_ms FROM versions WHERE fn_id = ? AND image IS NULL'
    const row = rows.get(sql, fn.id) ?? { number: 1, created_ms: fn.createdMs }
    return { number: number(row, 'number'), createdMs: number(row, 'created_ms') }
  },
  /** Newest first. To bound the work, it reads only the `limit` functions that changed last. */
  deploys({ appId, fnId, fromMs, toMs }: DeployFilter, limit: number): PastDeploy[] {
    const column = fnId === undefined ? 'app_id' : 'id'
    const id = fnId ?? appId ?? null
    const sql = `WITH changed AS (
        SELECT id, name, app_id, created_ms FROM fns
        WHERE updated_ms >= ?2 AND ${id === null ? '?1 IS NULL' : `${column} = ?1`}
        ORDER BY updated_ms DESC LIMIT ?4
      )
      SELECT apps.name || '/' || changed.name AS name, coalesce(number, 1) AS version,
        coalesce(versions.created_ms, changed.created_ms) AS at_ms
      FROM changed JOIN apps ON apps.id = app_id LEFT JOIN versions ON fn_id = changed.id
      WHERE at_ms >= ?2 AND at_ms < ?3 ORDER BY at_ms DESC, version DESC LIMIT ?4`
    return rows.all(sql, id, fromMs, toMs, limit).map(row => ({
      name: text(row, 'name'),
      version: number(row, 'version'),
      atMs: number(row, 'at_ms'),
    }))
  },
  /** The ids of the functions whose calls are split between versions. */
  splitFns: () =>
    rows.all('SELECT fn_id FROM versions WHERE percent > 0').map(row => text(row, 'fn_id')),
})

const damage: DamagePolicies<typeof tables> = {
  versions: { row: 'refused', stopsOwner: true },
}

export const versions = { tables, damage, rules, queries }

/** Fn's tools deploy by an update of the image, which therefore makes a version too. */
export function isDeploy(tx: Tx, { id, patch }: Update<FnPatch>): boolean {
  if (patch.image === undefined || patch.image === findFn(tx, id)?.image) return false
  // Only for the replay of old entries, which stored no versions.
  return clusterVersionOf(tx) >= since
}

export function mayReachRollout(tx: Tx, id: string): boolean {
  if (tx.get('SELECT 1 FROM versions WHERE fn_id = ?', id) === undefined) return false
  // Only for the replay of old entries, which updated the current version alone.
  return clusterVersionOf(tx) >= 6
}

/** Updates the current version, and makes the same changes to those that are being rolled out. */
export function updateRollout(tx: Tx, command: Update<FnPatch>): Applied {
  const old = findFn(tx, command.id)
  const applied = updateFn(tx, command)
  if (old === undefined || applied.changes.length === 0) return applied
  const all = versionsOf(tx, old)
  const updated = patchedFn(old, command.patch)
  const patch = changesBetween(old, updated)
  const sql = 'UPDATE versions SET content = ? WHERE fn_id = ? AND number = ?'
  for (const { number, percent, previous, isCurrent, content, startSettings } of all) {
    const isStaged = number > currentOf(all).number && previous === 0
    if (isCurrent || !(percent > 0 || isStaged)) continue
    const changed = contentOf(patchedFn(withContent(old, content), patch))
    const settings = startSettings && followUpdate(startSettings, old, updated)
    tx.run(sql, encodeContent(tx, changed, settings), old.id, number)
  }
  return applied
}

/**
 * Only what differs, because Fn's tools send back all that they read. The format, the dialect and
 * the digest describe one version's code, so they are left out.
 */
export function changesBetween(old: Fn, fn: Fn): FnPatch {
  const key = 'fnd.io/concurrency'
  const [before, after] = [new Map(Object.entries(old.config)), new Map(Object.entries(fn.config))]
  const names = [...before.keys(), ...after.keys()].filter(
    name => before.get(name) !== after.get(name),
  )
  const limits = (['memoryMb', 'timeoutS', 'idleTimeoutS'] as const).filter(
    name => old[name] !== fn[name],
  )
  return {
    ...Object.fromEntries(limits.map(name => [name, fn[name]])),
    config: Object.fromEntries(names.map(name => [name, after.get(name) ?? ''])),
    emptyConfig: names.filter(name => after.get(name) === ''),
    annotations:
      old.annotations[key] === fn.annotations[key] ? {} : { [key]: fn.annotations[key] ?? '""' },
  }
}

export function deployFn(tx: Tx, command: Deploy): Applied {
  const { id, atMs, patch, percent = 100, hasNewSecrets } = command
  const old = findFn(tx, id)
  if (old === undefined) return conflict('fn-not-found')
  const wanted = patchedFn(old, patch)
  if (hasTooManyAnnotations(wanted.annotations)) return conflict('annotation-too-many')
  const content = JSON.stringify(contentOf(wanted))
  if (content === JSON.stringify(contentOf(old)) && !hasNewSecrets) return updateFn(tx, command)
  const [newest] = versionsOf(tx, old) as [Version]
  // The same deploy again, perhaps with a larger share, adds no version.
  const isRepeated =
    content === JSON.stringify(newest.content) &&
    !hasNewSecrets &&
    versionSecretsOf(tx, id, newest.number).size === 0
  const version = isRepeated ? newest.number : newest.number + 1
  const insert =
    'INSERT INTO versions (fn_id, number, created_ms, image, content) VALUES (?, ?, ?, ?, ?)'
  if (newest.number === 1) tx.run(insert, id, 1, old.createdMs, null, null)
  const encoded = encodeContent(tx, contentOf(wanted), startSettingsOf(wanted))
  const update = 'UPDATE versions SET content = ? WHERE fn_id = ? AND number = ?'
  if (isRepeated) tx.run(update, encoded, id, version)
  else tx.run(insert, id, version, atMs, wanted.image, encoded)
  const startSettings = keepsStartSettings(tx) ? startSettingsOf(old) : undefined
  const before = asVersion(wanted, { content: contentOf(old), startSettings })
  const fn = percent === 0 ? before : applyShares(tx, before, [{ version, percent }])
  dropOldVersions(tx, fn)
  return saveFn(tx, fn, atMs)
}

function setTraffic(tx: Tx, { id, atMs, shares }: Traffic): Applied {
  const fn = findFn(tx, id)
  if (fn === undefined) return conflict('fn-not-found')
  const kept = new Set(versionsOf(tx, fn).map(one => one.number))
  if (shares.some(({ version }) => !kept.has(version))) return conflict('fn-version-not-found')
  if (shares.reduce((sum, one) => sum + one.percent, 0) > 100) return conflict('invalid-field')
  return saveFn(tx, applyShares(tx, fn, shares), atMs)
}

/** Returns the function with the content of the version that is current afterwards. */
function applyShares(tx: Tx, fn: Fn, shares: Traffic['shares']): Fn {
  tx.run('UPDATE versions SET percent = 0 WHERE fn_id = ? AND percent > 0', fn.id)
  const fullShare = shares.find(one => one.percent === 100)
  if (fullShare !== undefined) return makeCurrent(tx, fn, fullShare.version)
  const sql = 'UPDATE versions SET percent = ? WHERE fn_id = ? AND number = ? AND image NOT NULL'
  for (const { version, percent } of shares) tx.run(sql, percent, fn.id, version)
  return fn
}

function makeCurrent(tx: Tx, fn: Fn, version: number): Fn {
  const all = versionsOf(tx, fn)
  const from = currentOf(all)
  const to = all.find(one => one.number === version) ?? from
  if (to === from) return fn
  const sql =
    'UPDATE versions SET image = ?, content = ?, previous = ? WHERE fn_id = ? AND number = ?'
  // While a rollout runs or has failed, what is stored is not what serves.
  const served = findRollout(tx, fn.id)?.previous
  const serving = served?.version ?? from.number
  const settings = startSettingsOf(served?.version === from.number ? served : fn)
  const encoded = encodeContent(tx, from.content, settings)
  tx.run(sql, fn.image, encoded, from.previous, fn.id, from.number)
  const untried = findUntriedVersion(tx, fn.id) === serving ? serving : undefined
  const lastStarted = all.find(one => one.number === untried)?.previous ?? serving
  // Going back keeps the older link, so that a second rollback goes further back.
  tx.run(sql, null, null, to.number > serving ? lastStarted : to.previous, fn.id, to.number)
  const cancelsDeploy = served?.version === to.number && to.number < from.number
  if (!cancelsDeploy) return asVersion(fn, to)
  const undone = withoutWaitingSchedules(fn, served.annotations)
  // Nodes of fnd 0.9.0 do not bring schedules back, and all nodes must agree.
  const restores = clusterVersionOf(tx) >= 13
  return asVersion(restores ? withDroppedSchedules(undone, served.annotations) : undone, to)
}

function keepsStartSettings(tx: Tx): boolean {
  // The version is compared only for the replay of old entries.
  return clusterVersionOf(tx) >= startSettingsSince
}

/** The text of the column `content`. */
function encodeContent(tx: Tx, content: VersionContent, startSettings?: Annotations): string {
  return JSON.stringify(keepsStartSettings(tx) ? { ...content, startSettings } : content)
}

function decodeContent(encoded: string): Restorable & Pick<Version, 'wasPublic'> {
  const { startSettings, wasPublic, ...content } = JSON.parse(encoded)
  return { content, startSettings, ...(wasPublic && { wasPublic }) }
}

/** Returns whether it has dropped any. A version stays for as long as a release has it. */
export function dropOldVersions(tx: Tx, fn: Fn): boolean {
  const all = versionsOf(tx, fn)
  const { previous } = currentOf(all)
  const serving = findRollout(tx, fn.id)?.previous.image
  const served = all.find(({ content }) => content.image === serving)
  const released = 'SELECT 1 FROM release_objects WHERE id = ? AND version = ?'
  const dropped = all
    .slice(versionsKept)
    .filter(one => !(one.isCurrent || one.percent > 0 || one.number === previous || one === served))
    .filter(one => tx.get(released, fn.id, one.number) === undefined)
  for (const { number } of dropped)
    tx.run('DELETE FROM versions WHERE fn_id = ? AND number = ?', fn.id, number)
  return dropped.length > 0
}

/** `updatedMs` always grows, so that a node can detect a forwarded call ahead of its replica. */
function saveFn(tx: Tx, fn: Fn, atMs: number): Applied {
  const { outcome, changes } = putFn(tx, { ...fn, updatedMs: Math.max(atMs, fn.updatedMs + 1) })
  return { outcome, changes: [...changes, { kind: 'table', id: 'versions' }] }
}

export function versionsOf(rows: Rows, fn: Fn): Version[] {
  const found = rows.all('SELECT * FROM versions WHERE fn_id = ? ORDER BY number DESC', fn.id)
  if (found.length === 0)
    found.push({ number: 1, created_ms: fn.createdMs, previous: 0, percent: 0, content: null })
  const rest = found.reduce((left, row) => left - number(row, 'percent'), 100)
  return found.map(row => {
    const isCurrent = row.content === null
    return {
      number: number(row, 'number'),
      createdMs: number(row, 'created_ms'),
      isCurrent,
      previous: number(row, 'previous'),
      percent: isCurrent ? rest : number(row, 'percent'),
      ...(isCurrent
        ? { content: contentOf(fn), startSettings: startSettingsOf(fn) }
        : decodeContent(text(row, 'content'))),
    }
  })
}

export function currentOf(all: readonly Version[]): Version {
  const current = all.find(one => one.isCurrent)
  assert(current !== undefined, 'a function has a current version')
  return current
}

export function contentOf({
  image,
  memoryMb,
  timeoutS,
  idleTimeoutS,
  config,
  annotations,
}: Fn): VersionContent {
  const own = Object.entries(annotations).filter(([key]) => versionedAnnotations.has(key))
  return { image, memoryMb, timeoutS, idleTimeoutS, config, annotations: sortedMap(own) }
}

/** The function as it runs in one of its versions. */
export function asVersion(fn: Fn, { content, startSettings }: Restorable): Fn {
  return withStartSettings(withContent(fn, content), startSettings)
}

export function withContent(fn: Fn, content: VersionContent): Fn {
  const shared = Object.entries(fn.annotations).filter(([key]) => !versionedAnnotations.has(key))
  const annotations = sortedMap([...shared, ...Object.entries(content.annotations)])
  return { ...fn, ...content, annotations }
}
