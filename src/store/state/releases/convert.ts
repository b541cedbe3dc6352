/**
 * Turns the deploy records of 0.9.0 into releases, by taking their differences back from the
 * present state. Changes by hand had no records, so all of these releases have them.
 */

import { filesAfterChange } from '../../../model/named-volumes/wanted-files.ts'
import type { App, Fn, Trigger } from '../../../model/objects.ts'
import type {
  OpenDeploy,
  Release,
  ReleaseContent,
  ReleasedFn,
} from '../../../model/releases/release.ts'
import {
  type DeployRecord,
  hasFailed,
  isInEffect,
  type RecordedFn,
  recordIdOf,
  recordsOf,
} from '../deploys/records.ts'
import { findFn } from '../kinds/fns.ts'
import { asVersion, versionsOf } from '../kinds/versions/versions.ts'
import { deployKeyOf, findWantedFiles } from '../kinds/wanted-files.ts'
import { number, type Rows, sortedMap, type Tx, text } from '../rows.ts'
import { Draft, presentContentOf, presentFnOf } from './objects.ts'
import { nextReleaseNumber, putOpenDeploy, putRelease } from './rows.ts'
import { putRemovedSecrets } from './secrets.ts'

type Strings = Readonly<Record<string, string>>
type Recorded<T> = { readonly before?: T; readonly after?: T }

interface Converted {
  /** Newest first. */
  readonly releases: Release[]
  readonly contents: Map<number, ReleaseContent>
}

/** Replaces the app's records, in the entry that raises the cluster's version. */
export function migrateRecords(tx: Tx, app: App): void {
  const { releases, contents } = convertRecords(tx, app)
  const open = convertAttempts(tx, app)
  for (const release of releases.toReversed()) {
    const content = contents.get(release.number)
    if (content !== undefined) new Draft(tx, app.id, release.number).replace(content)
    for (const { fn, version } of content?.fns ?? [])
      if (!findFn(tx, fn.id)) putRemovedSecrets(tx, fn, version, recordedSecretsOf(tx, fn.id))
    putRelease(tx, app.id, release)
  }
  new Draft(tx, app.id, nextReleaseNumber(tx, app.id)).replace(presentContentOf(tx, app))
  for (const deploy of open) putOpenDeploy(tx, app.name, deploy)
  for (const table of ['deploy_records', 'deploy_attempts'])
    tx.run(`DELETE FROM ${table} WHERE app_id = ?`, app.id)
}

export function convertRecords(rows: Rows, app: App): Converted {
  const records = recordsOf(rows, app.id)
  const openNumbers = convertAttempts(rows, app).map(one => one.number)
  const contents = new Map<number, ReleaseContent>()
  let content: ReleaseContent | undefined = presentContentOf(rows, app)
  for (const record of records) {
    const isGood = isInEffect(record) && !hasFailed(record) && !openNumbers.includes(record.number)
    if (content && (isGood || record.isExpired)) contents.set(record.number, content)
    if (record.isExpired) content = undefined
    else if (content && isInEffect(record)) content = rewind(rows, content, record)
  }
  const entries: readonly (DeployRecord | undefined)[] = content?.fns.length
    ? [...records, undefined]
    : records
  // What the app had before its first record is a release too.
  const first = (records.at(-1)?.number ?? 2) - 1
  if (content?.fns.length) contents.set(first, content)
  const releases = entries.map((record): Release => {
    const own = record?.number ?? first
    const versions = Object.fromEntries(content?.fns.map(one => [one.fn.name, one.version]) ?? [])
    return {
      ...(record ?? { number: own, atMs: app.createdMs, author: '', changed: [], versions }),
      kind: contents.has(own) ? 'deploy' : 'record',
      previous: contents.keys().find(one => one < own),
      waitsFor: [],
    }
  })
  const [newest] = contents.keys()
  const { files, profiles } = records.find(one => one.files && !one.undoneBy) ?? {}
  // The next release inherits the project's files from the newest one.
  const inherit = (one: Release) => (one.number === newest ? { ...one, files, profiles } : one)
  return { releases: releases.map(inherit), contents }
}

/** The deploys since the last one that has succeeded. Newest first. */
export function convertAttempts(rows: Rows, app: App): OpenDeploy[] {
  const attempts = rows.all(
    'SELECT * FROM deploy_attempts WHERE app_id = ? ORDER BY target',
    app.id,
  )
  const attempt = attempts.find(row => row.target === '')
  const lockId = rows.get('SELECT id FROM deploy_locks WHERE app = ?', app.name)?.id
  const records = recordsOf(rows, app.id).filter(isInEffect)
  const isGood = (one: DeployRecord) =>
    !hasFailed(one) && one.id !== lockId && one.id !== attempt?.id
  const good = records.find(isGood)
  const open = records
    .filter(one => one.number > (good?.number ?? 0))
    .map((one): OpenDeploy => ({ ...one, previous: good?.number, holdsRollback: false }))
  if (attempt === undefined) return open
  const id = text(attempt, 'id')
  const fns = attempts.filter(row => row.id === id).map(row => text(row, 'target'))
  const report = { id, atMs: number(attempt, 'at_ms'), author: text(attempt, 'author'), fns }
  const own = { number: 0, changed: [], ...open.find(one => one.id === id), ...report }
  return [{ ...own, isReported: true, holdsRollback: true }, ...open.filter(one => one.id !== id)]
}

export function recordedSecretsOf(rows: Rows, fnId: string): Map<string, string> {
  const found = rows.all('SELECT * FROM deploy_secrets WHERE fn_id = ? ORDER BY name', fnId)
  return new Map(found.map(row => [text(row, 'name'), text(row, 'sealed')]))
}

/** The app before this deploy. Undefined if a version that it had is no longer kept. */
function rewind(
  rows: Rows,
  found: ReleaseContent,
  record: DeployRecord,
): ReleaseContent | undefined {
  const sql = 'SELECT * FROM deploy_changes WHERE record_id = ? AND kind = ? ORDER BY object_id'
  const read = <T>(kind: string): Recorded<T>[] =>
    rows
      .all(sql, recordIdOf(found.app.id, record.number), kind)
      .map(row => JSON.parse(text(row, 'change')))
  const fns = new Map(found.fns.map(one => [one.fn.id, one]))
  let { files } = found
  for (const { before, after } of read<RecordedFn>('fn')) {
    const id = (before ?? after)?.fn.id ?? ''
    const now = fns.get(id)
    if (before === undefined) fns.delete(id)
    else if (after === undefined)
      fns.set(id, { ...presentFnOf(rows, before.fn), version: before.version })
    else if (now !== undefined) {
      const former = rewindFn(rows, now, before, after)
      if (former === undefined) return undefined
      fns.set(id, former)
    }
    files &&= filesAfterChange(files, now?.fn, fns.get(id)?.fn)
  }
  // A function that was created again by hand keeps its name.
  const named = new Map([...fns.values()].toReversed().map(one => [one.fn.name, one]))
  const ids = new Set(named.values().map(({ fn }) => fn.id))
  const triggers = new Map(found.triggers.map(one => [one.id, one]))
  for (const { before, after } of read<Trigger>('trigger')) {
    const now = after && triggers.get(after.id)
    if (before === undefined) triggers.delete(after?.id ?? '')
    else if (after === undefined) triggers.set(before.id, before)
    else if (now !== undefined) triggers.set(now.id, rewindObject(now, before, after))
  }
  const [{ before, after } = {}] = read<App>('app')
  return {
    app: before && after ? rewindObject(found.app, before, after) : found.app,
    fns: [...named.values()],
    triggers: [...triggers.values()].filter(({ fnId }) => ids.has(fnId)),
    files: findWantedFiles(rows, found.app.id, deployKeyOf(record)) ?? files,
  }
}

function rewindFn(
  rows: Rows,
  found: ReleasedFn,
  before: RecordedFn,
  after: RecordedFn,
): ReleasedFn | undefined {
  const fn = rewindObject(found.fn, before.fn, after.fn)
  if (before.servedVersion === after.version) return { ...found, fn }
  const stored = findFn(rows, fn.id)
  const version =
    stored && versionsOf(rows, stored).find(one => one.number === before.servedVersion)
  const { finishedAt } = presentFnOf(rows, before.fn)
  return version && { fn: asVersion(fn, version), version: version.number, finishedAt }
}

/** Takes back each value that has not been changed by hand since. */
function rewindObject<T extends App | Fn | Trigger>(found: T, before: T, after: T): T {
  const entries = (Object.keys(found) as (keyof T)[]).map(key => {
    const [now, former, deployed] = [found[key], before[key], after[key]]
    if (typeof now !== 'object') return [key, now === deployed ? former : now]
    return [key, rewindStrings(now as Strings, former as Strings, deployed as Strings)]
  })
  return Object.fromEntries(entries)
}

function rewindStrings(found: Strings, before: Strings, after: Strings): Strings {
  const entries = Object.keys({ ...before, ...found }).flatMap((key): [string, string][] => {
    const at = (all: Strings) => (Object.hasOwn(all, key) ? all[key] : undefined)
    const value = at(at(found) === at(after) ? before : found)
    return value === undefined ? [] : [[key, value]]
  })
  return sortedMap(entries)
}
