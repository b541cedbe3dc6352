/** The rules that must first fetch code, or ask the nodes what their processes have written. */

import { ignoreOperational } from '../../base/errors.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { ExecParts } from '../../exec/parts.ts'
import { filesSetting } from '../../model/images/mounted-files.ts'
import { activeMountsOf } from '../../model/named-volumes/active.ts'
import {
  pathsOutside,
  usesNamedVolumes,
  volumeSettings,
} from '../../model/volumes/volume-settings.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { FnChange } from '../../store/state/transition.ts'
import { databaseNotice, trialDatabasesMethod } from '../../volumes/outside/databases.ts'
import type { DiscardReview } from '../../volumes/outside/discard-review.ts'
import { endingsOf } from '../../volumes/outside/endings.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import { enforce, isRollback, isWritten, type WrittenFn } from './rule.ts'

/** Returns notices for the author of the change, and rejects with `FndError` to refuse it. */
export type FileReview = (changes: readonly FnChange[], asksFirst: boolean) => Promise<Notice[]>

export function openFileReview(
  cluster: ClusterParts,
  { driver }: ExecParts,
  discards: DiscardReview,
): FileReview {
  const gather = trialDatabasesMethod.share(cluster, deployed =>
    Object.fromEntries(
      deployed.map(({ name, image }) => [name, driver.records.trialDatabaseOf(name, image) ?? '']),
    ),
  )
  /** Reports the databases that services wrote outside their volumes in the trial start. */
  const trialDatabases = async (written: readonly WrittenFn[]): Promise<Notice[]> => {
    const deployed = written.flatMap(({ before, after, steps }) => {
      const { image, annotations } = after.wanted
      const isDeploy = before?.fn.image !== image || steps.some(({ type }) => type === 'fn.deploy')
      if (!isDeploy || serviceOf(cluster.store, after.wanted) === undefined) return []
      return {
        name: `${after.app.name}/${after.fn.name}`,
        image,
        paths: volumeSettings(annotations).paths,
        usesNames: usesNamedVolumes(annotations),
      }
    })
    if (deployed.length === 0) return []
    const { responses } = await gather(deployed)
    return deployed.flatMap(({ name, paths, usesNames }) => {
      const found = responses.flatMap(({ value }) => value[name] || [])
      const [path] = pathsOutside(found, paths)
      return path === undefined ? [] : databaseNotice(name, path, paths, usesNames)
    })
  }
  return async (changes, asksFirst) => {
    const written = changes.filter(isWritten)
    const ofPaths = await Promise.all(written.map(one => mountablePaths(cluster, one)))
    const ofFiles = [trialDatabases(written), discards.review(endingsOf(changes), asksFirst)]
    const ofRollbacks = await Promise.all(
      written.filter(isRollback).map(one => unkeptFiles(cluster, one)),
    )
    return [...ofPaths, ...ofRollbacks, ...(await Promise.all(ofFiles))].flat()
  }
}

async function mountablePaths({ replicator }: ClusterParts, change: WrittenFn): Promise<Notice[]> {
  const { before, after } = change
  const { image, annotations } = after.fn
  const { paths } = volumeSettings(annotations)
  if (paths.length === 0 || !image.startsWith('bundle:')) return []
  const old = before?.fn
  if (old?.image === image && Bun.deepEquals(volumeSettings(old.annotations).paths, paths))
    return []
  const { isShipped } = await import('../../volumes/mounting/paths.ts')
  const fetching = replicator.ensure(image.slice('bundle:'.length))
  // The rollout reports code that is missing, and a rollback must not be refused for it here.
  const bundle = await (isRollback(change) ? fetching.catch(ignoreOperational) : fetching)
  if (bundle === undefined) return []
  return paths.flatMap(path => enforce(after, isRollback(change), () => isShipped(bundle, path)))
}

/** A rollback does not bring back a volume that a later deploy has unmounted. */
async function unkeptFiles({ replicator }: ClusterParts, { after }: WrittenFn): Promise<Notice[]> {
  const { name, annotations } = after.fn
  const hash: string = JSON.parse(annotations[filesSetting] ?? '""')
  const bundle = hash === '' ? undefined : await replicator.ensure(hash).catch(ignoreOperational)
  const files = bundle?.manifest.kind === 'files' ? bundle.manifest.mounts : []
  const mounted = activeMountsOf(volumeSettings(annotations).mounts, files).map(one => one.target)
  return files
    .filter(({ volume, target }) => volume !== undefined && !mounted.includes(target))
    .map(({ volume, target }) =>
      notice(
        'volume-not-mounted',
        `warning: ${name} no longer mounts ${volume}, so ${target} has only the project's files, ` +
          'and writes to it are discarded; to mount it again, deploy that version of the project',
      ),
    )
}
