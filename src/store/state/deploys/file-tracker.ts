/**
 * Keeps the wanted files of an app in step with its services, whichever command changes those. It
 * also saves the files that a deploy replaces, for its rollback.
 */

import {
  areSame,
  bundleOf,
  type FileSource,
  fileSourcesOf,
  filesAfterChange,
  filesOfServices,
  isSamePlace,
  mountsPlaceOf,
  type WantedFiles,
  wantedFilesSince,
} from '../../../model/named-volumes/wanted-files.ts'
import type { Fn } from '../../../model/objects.ts'
import { type Command, stepsIn } from '../commands.ts'
import { findApp } from '../kinds/apps.ts'
import { findFn } from '../kinds/fns.ts'
import { versionsOf } from '../kinds/versions.ts'
import { findWantedFiles, putWantedFiles, serviceOf, servicesOf } from '../kinds/wanted-files.ts'
import { clusterVersionOf, type Rows, type Tx } from '../rows.ts'
import { recordsOf } from './records.ts'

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
  if (fnIds.size + setting.length === 0 || clusterVersionOf(tx) < wantedFilesSince) return undefined
  const touched = Array.from(fnIds, id => ({ id, before: serviceOf(tx, id) }))
  const replaced = new Map(setting.map(({ appId }) => [appId, findWantedFiles(tx, appId, '')]))
  return () => {
    const changes = touched.map(one => ({ ...one, after: serviceOf(tx, one.id) }))
    const appIds = changes.filter(changesFiles).map(({ before, after }) => (after ?? before)?.appId)
    for (const appId of new Set([...replaced.keys(), ...appIds])) {
      if (appId === undefined || findApp(tx, appId) === undefined) continue
      const own = changes.filter(({ before, after }) => (after ?? before)?.appId === appId)
      const services = [
        ...servicesOf(tx, appId).filter(({ id }) => !fnIds.has(id)),
        ...own.flatMap(({ before }) => before ?? []),
      ]
      const stored = replaced.has(appId) ? replaced.get(appId) : findWantedFiles(tx, appId, '')
      const former = stored ?? filesOfServices(services)
      if (!replaced.has(appId))
        putWantedFiles(tx, appId, '', own.filter(changesFiles).reduce(follow, former))
      const { id = '', undoes } = command.deploy ?? {}
      if (id !== '' && undoes === undefined) saveFormer(tx, { appId, id }, former, services)
    }
  }
}

function fnIdOf(step: Command): string[] {
  if (step.type === 'fn.create') return [step.fn.id]
  if (step.type === 'rollout.fail' || step.type === 'service.finish') return [step.fnId]
  return step.type.startsWith('fn.') && 'id' in step ? [String(step.id)] : []
}

function changesFiles({ before, after }: ServiceChange): boolean {
  return !areSame(before ? fileSourcesOf(before) : [], after ? fileSourcesOf(after) : [])
}

function follow(wanted: WantedFiles, { before, after }: ServiceChange): WantedFiles {
  return filesAfterChange(wanted, before, after)
}

/** Saves the files from before a deploy at its first change, for as long as it has a record. */
function saveFormer(
  tx: Tx,
  { appId, id }: { readonly appId: string; readonly id: string },
  former: WantedFiles,
  services: readonly Fn[],
): void {
  const wanted = findWantedFiles(tx, appId, '') ?? []
  if (areSame(wanted, former) || findWantedFiles(tx, appId, id) !== undefined) return
  const added = wanted.filter(source => !former.some(one => isSamePlace(one, source)))
  putWantedFiles(tx, appId, id, [
    ...former,
    ...added.flatMap(one => olderSourcesOf(tx, one, services)),
  ])
  const kept = JSON.stringify(['', id, ...recordsOf(tx, appId).map(one => one.id)])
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
