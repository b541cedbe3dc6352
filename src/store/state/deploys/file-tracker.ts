/**
 * Keeps the wanted files of an app in step with its services, whichever command changes those. It
 * also saves the files that a deploy replaces, which come back if one of its jobs fails.
 */

import { type DeployMark, isSameDeploy } from '../../../model/deploys/mark.ts'
import {
  areSame,
  bundleOf,
  type FileSource,
  fileSourcesOf,
  filesAfterChange,
  isSamePlace,
  mountsPlaceOf,
  type WantedFiles,
  wantedFilesSince,
} from '../../../model/named-volumes/wanted-files.ts'
import type { Fn } from '../../../model/objects.ts'
import { releasesSince } from '../../../model/releases/release.ts'
import { type Command, stepsIn } from '../commands.ts'
import { findApp } from '../kinds/apps.ts'
import { findFn } from '../kinds/fns.ts'
import { versionsOf } from '../kinds/versions/versions.ts'
import {
  deployKeyOf,
  findWantedFiles,
  presumedFilesOf,
  putWantedFiles,
  serviceOf,
  servicesOf,
} from '../kinds/wanted-files.ts'
import { openDeploysOf } from '../releases/rows.ts'
import { clusterVersionOf, type Rows, type Tx } from '../rows.ts'
import { restoringSetting } from './recorder.ts'
import { findOwnRecord, recordsOf } from './records.ts'

interface ServiceChange {
  readonly id: string
  readonly before: Fn | undefined
  readonly after: Fn | undefined
}

/** Call it before the command, and what it returns when the command and its rollouts are stored. */
export function prepareWantedFiles(tx: Tx, command: Command): (() => void) | undefined {
  const steps = stepsIn(command)
  const fnIds = new Set([...steps.flatMap(fnIdOf), ...(command.rollout?.fnIds ?? [])])
  const setting = steps.filter(step => step.type === 'files.set')
  // The version is compared only for the replay of old entries.
  if (fnIds.size + setting.length === 0 || clusterVersionOf(tx) < wantedFilesSince) return undefined
  const touched = Array.from(fnIds, id => ({ id, before: serviceOf(tx, id) }))
  const replaced = new Map(setting.map(({ appId }) => [appId, findWantedFiles(tx, appId, '')]))
  return () => {
    const changes = touched.map(one => ({ ...one, after: serviceOf(tx, one.id) }))
    const isRestored = (change: ServiceChange): boolean => restores(tx, steps, change)
    const followed = changes.filter(one => changesFiles(one) || isRestored(one))
    for (const appId of new Set([...replaced.keys(), ...followed.map(appIdOf)])) {
      if (findApp(tx, appId) === undefined) continue
      const services = [
        ...servicesOf(tx, appId).filter(({ id }) => !fnIds.has(id)),
        ...changes.flatMap(({ before }) => (before?.appId === appId ? before : [])),
      ]
      const stored = findWantedFiles(tx, appId, '')
      const isSet = replaced.has(appId)
      const former = (isSet ? replaced.get(appId) : stored) ?? presumedFilesOf(tx, services)
      let wanted = stored ?? former
      for (const change of isSet ? [] : followed.filter(one => appIdOf(one) === appId)) {
        const { before, after } = change
        if (isRestored(change)) wanted = filesAfterChange(wanted, after, undefined)
        wanted = filesAfterChange(wanted, isRestored(change) ? undefined : before, after)
      }
      putWantedFiles(tx, appId, '', wanted)
      const { deploy: mark } = command
      if (mark !== undefined && mark.undoes === undefined && !areSame(wanted, former))
        saveFormer(tx, { appId, mark }, former, services)
    }
  }
}

function appIdOf({ before, after }: ServiceChange): string {
  return (after ?? before)?.appId ?? ''
}

/**
 * The restore of an app writes each of its services, and last those whose files the backup wanted.
 * Each therefore comes first in turn, also if it has not changed.
 */
function restores(rows: Rows, steps: readonly Command[], { id, after }: ServiceChange): boolean {
  if (after === undefined || fileSourcesOf(after).length === 0) return false
  const isWritten = steps.some(one => one.type === 'fn.update' && one.id === id && one.patch.image)
  return isWritten && findApp(rows, after.appId)?.annotations[restoringSetting] === 'true'
}

function fnIdOf(step: Command): string[] {
  if (step.type === 'fn.create') return [step.fn.id]
  if (step.type === 'rollout.fail' || step.type === 'service.finish') return [step.fnId]
  return step.type.startsWith('fn.') && 'id' in step ? [String(step.id)] : []
}

function changesFiles({ before, after }: ServiceChange): boolean {
  return !areSame(before ? fileSourcesOf(before) : [], after ? fileSourcesOf(after) : [])
}

/** Saves the files from before a deploy at its first change. */
function saveFormer(
  tx: Tx,
  { appId, mark }: { readonly appId: string; readonly mark: DeployMark },
  former: WantedFiles,
  services: readonly Fn[],
): void {
  const records = recordsOf(tx, appId)
  const record =
    clusterVersionOf(tx) < releasesSince
      ? findOwnRecord(records, mark)
      : openDeploysOf(tx, mark.appName).find(one => isSameDeploy(one, mark))
  // A deploy that has changed nothing else yet gets its record later.
  const id = record ? deployKeyOf(record) : mark.id
  if (id === '' || findWantedFiles(tx, appId, id) !== undefined) return
  const wanted = findWantedFiles(tx, appId, '') ?? []
  const added = wanted.filter(source => !former.some(one => isSamePlace(one, source)))
  putWantedFiles(tx, appId, id, [
    ...former,
    ...added.flatMap(one => olderSourcesOf(tx, one, services)),
  ])
  const kept = JSON.stringify(['', id, ...records.map(deployKeyOf)])
  const sql = `DELETE FROM wanted_files
    WHERE app_id = ? AND deploy_id NOT IN (SELECT value FROM json_each(?))`
  tx.run(sql, appId, kept)
}

/**
 * 0.8.0 kept no source for a folder that was deployed without its files. The volume then has those
 * of the service's newest version that had any, and a start takes the first such source.
 */
function olderSourcesOf(rows: Rows, source: FileSource, services: readonly Fn[]): FileSource[] {
  const service = services.find(({ name }) => name === source.service)
  const fn = service && mountsPlaceOf(service, source) ? findFn(rows, service.id) : undefined
  const versions = fn ? versionsOf(rows, fn) : []
  const bundles = versions.flatMap(({ content }) => bundleOf({ name: '', ...content }) ?? [])
  return [...new Set(bundles)]
    .filter(bundle => bundle !== source.bundle)
    .map(bundle => ({ ...source, bundle }))
}
