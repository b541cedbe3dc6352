/**
 * The commands and queries of releases. Below `releasesSince`, as during a rolling upgrade, the
 * commands write the records of 0.9.0 instead, and the queries convert those.
 */

import * as is from '../../../base/shape.ts'
import type { App } from '../../../model/objects.ts'
import {
  type OpenDeploy,
  type Release,
  type ReleaseContent,
  releasesSince,
} from '../../../model/releases/release.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { endAttempt, putAttempt, settleAttempt } from '../deploys/attempts.ts'
import { done, rule } from '../kind.ts'
import { findApp } from '../kinds/apps.ts'
import { isLockHeld } from '../kinds/deploy-locks.ts'
import { clusterVersionOf, type Rows } from '../rows.ts'
import { convertAttempts, convertRecords, recordedSecretsOf } from './convert.ts'
import { History } from './history.ts'
import { contentOfRelease, findLastReleasedFn, objectsTable, readVersions } from './objects.ts'
import {
  dropOldOpenDeploys,
  openDeploysOf,
  putOpenDeploy,
  releasesOf,
  releasesTables,
  removeOpenDeploy,
} from './rows.ts'
import { removedSecretsOf, secretsChangedSince, secretsTables } from './secrets.ts'

const tables = `${releasesTables}${objectsTable}${secretsTables}` as const

const hasRecords = (rows: Rows): boolean => clusterVersionOf(rows) < releasesSince
const named = { appId: is.text, id: is.text }

const rules = {
  /** This command only carries a mark that has no change to travel with. */
  'deploy.record': rule(11, {}, () => done()),
  /** Sent when a deploy begins, because a killed client reports nothing, and again if it fails. */
  'deploy-attempt.put': rule(
    12,
    {
      ...named,
      atMs: is.count,
      author: is.text,
      fns: is.optional(is.array(is.text)),
      /** For an app that does not exist yet. */
      appName: is.optional(is.text),
      rollsBack: is.optional(is.boolean),
    },
    (tx, command) => {
      const { appId, id, atMs, author, fns, appName, rollsBack } = command
      const app = findApp(tx, appId)
      const name = app?.name ?? appName
      if (hasRecords(tx)) app && putAttempt(tx, appId, command)
      else if (name !== undefined) {
        const old = openDeploysOf(tx, name).find(one => one.id === id)
        const report = { id, atMs, author, fns, isReported: true, holdsRollback: !rollsBack }
        putOpenDeploy(tx, name, { number: 0, changed: [], beganMs: atMs, ...old, ...report })
        dropOldOpenDeploys(tx, name, atMs)
      }
      return done()
    },
  ),
  'deploy-attempt.succeed': rule(12, named, (tx, { appId, id }) => {
    if (hasRecords(tx)) endAttempt(tx, appId, id)
    const app = findApp(tx, appId)
    const deploy = app && openDeploysOf(tx, app.name).find(one => one.id === id)
    if (app === undefined || deploy === undefined) return done()
    const history = new History(tx, app)
    // Without the lock, the app may have the changes of another deploy by now.
    if (isLockHeld(tx, id)) history.saveDeploy(deploy)
    else if (deploy.changed.length === 0) removeOpenDeploy(tx, app.name, id)
    return done(history.changes)
  }),
  /** A rollback has taken the failed deploys into account. */
  'deploy-attempt.settle': rule(12, { ...named, target: is.text }, (tx, { appId, id, target }) => {
    if (hasRecords(tx)) settleAttempt(tx, appId, id, target)
    const name = findApp(tx, appId)?.name ?? ''
    for (const one of openDeploysOf(tx, name))
      putOpenDeploy(tx, name, { ...one, holdsRollback: false })
    return done()
  }),
}

const queries = (rows: Rows) => ({
  /** Newest first. */
  releases: (app: App): Release[] =>
    hasRecords(rows) ? convertRecords(rows, app).releases : releasesOf(rows, app.id),
  releaseContent: (app: App, number: number): ReleaseContent =>
    (hasRecords(rows) ? convertRecords(rows, app).contents.get(number) : undefined) ??
    contentOfRelease(rows, app.id, number),
  lastReleasedFn: (appId: string, name: string) => findLastReleasedFn(rows, appId, name),
  releasedVersions: (appId: string) => readVersions(rows, appId),
  /** Newest first. */
  openDeploys: (app: App): OpenDeploy[] =>
    hasRecords(rows) ? convertAttempts(rows, app) : openDeploysOf(rows, app.name),
  /** The encrypted secrets that a deleted function had in this version, by name. */
  removedSecrets: (fnId: string, version: number) =>
    hasRecords(rows) ? recordedSecretsOf(rows, fnId) : removedSecretsOf(rows, fnId, version),
  secretsChangedSince: (appId: string, release: number) =>
    secretsChangedSince(rows, appId, release),
})

/** A damaged release must not stop deploys, and a rollback must not apply half of one. */
const damage: DamagePolicies<typeof tables> = {
  releases: { row: 'absent' },
  open_deploys: { row: 'absent' },
  release_objects: { row: 'refused' },
  release_secrets: { row: 'refused' },
  secret_changes: { row: 'absent' },
}

export const releases = { tables, damage, rules, queries }
