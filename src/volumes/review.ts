/** Finds what a change does to the files of functions, before it is proposed. */

import { FndError } from '../base/errors.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { ExecParts } from '../exec/parts.ts'
import { annotationKeyOf, functionSettings, readSettings } from '../model/function-settings.ts'
import { imageServiceOf } from '../model/image-service.ts'
import type { Fn } from '../model/objects.ts'
import { hasVolume, pathsOutside, volumeNameOf, volumeSettings } from '../model/volume-settings.ts'
import type { Store } from '../store/replica.ts'
import type { Command } from '../store/state/commands.ts'
import { patchedFn } from '../store/state/kinds/fns.ts'
import type { FnRoute } from '../store/state/state.ts'
import { databaseNotice, databaseWarnings, trialDatabasesMethod } from './databases.ts'
import type { DiscardReview } from './discard-review.ts'
import { changedBy, endingsOf } from './endings.ts'
import { fileNotices, removalNotice } from './path-notices.ts'
import { sizeText } from './texts.ts'
import { serveUnkept } from './unkept.ts'

/** The result returns notices for a change's author, and rejects with `FndError` to refuse it. */
export function openReview(
  cluster: ClusterParts,
  exec: ExecParts,
  discards: DiscardReview,
): (command: Command, asksFirst: boolean) => Promise<string[]> {
  const { store } = cluster
  const { driver } = exec
  const reviewTrials = openTrialReview(cluster, exec)
  serveUnkept({ cluster, exec })
  cluster.problems.add(() => databaseWarnings(driver))
  return async (command, asksFirst) => {
    const steps = command.type === 'batch' ? command.commands : [command]
    const endings = endingsOf(store.routes, steps)
    if (endings.length === 0 && !steps.some(step => step.type.startsWith('fn.'))) return []
    for (const step of steps) {
      await checkPaths(cluster, step)
    }
    const notices = steps.flatMap(step => reviewStep(store, step))
    notices.push(
      ...keptDataNotices(store, steps),
      ...steps.flatMap(step => addedNotices(store, step)),
    )
    if (driver.isolation().level === 'namespaces')
      notices.push(...steps.flatMap(step => diskWarning(store, step) ?? []))
    const [ofTrials, ofStops] = await Promise.all([
      reviewTrials(steps),
      discards.review(endings, asksFirst),
    ])
    return [...notices, ...ofTrials, ...ofStops]
  }
}

type StepsReview = (steps: readonly Command[]) => Promise<string[]>

/** Reports the databases that deployed services wrote outside their volumes in the trial start. */
function openTrialReview(cluster: ClusterParts, { driver }: ExecParts): StepsReview {
  const { store } = cluster
  const gather = trialDatabasesMethod.share(cluster, deployed =>
    Object.fromEntries(
      deployed.map(({ name, image }) => [name, driver.records.trialDatabaseOf(name, image) ?? '']),
    ),
  )
  return async steps => {
    const newApps = steps.flatMap(step => (step.type === 'app.create' ? step.app : []))
    const deployed = steps.flatMap(step => {
      const { old, fn } = changedBy(store.routes, step)
      if (fn === undefined) return []
      if (step.type === 'fn.update' && old?.image === fn.image) return []
      const app = store.routes.appById(fn.appId) ?? newApps.find(one => one.id === fn.appId)
      const hash = /^bundle:(.*)/.exec(fn.image)?.[1]
      const manifest = hash === undefined ? imageServiceOf(fn) : store.bundles.get(hash)?.manifest
      if (app === undefined || manifest?.kind !== 'service') return []
      const { paths } = volumeSettings(fn.annotations)
      return { name: volumeNameOf({ app, fn }), image: fn.image, paths }
    })
    if (deployed.length === 0) return []
    const { responses } = await gather(deployed)
    return deployed.flatMap(({ name, paths }) => {
      const [path] = pathsOutside(
        responses.flatMap(({ value }) => value[name] || []),
        paths,
      )
      return path === undefined ? [] : databaseNotice(name, path)
    })
  }
}

async function checkPaths({ store, replicator }: ClusterParts, step: Command): Promise<void> {
  const { old, fn } = changedBy(store.routes, step)
  const { paths } = volumeSettings(fn?.annotations)
  if (paths.length === 0 || !fn?.image.startsWith('bundle:')) return
  if (old?.image === fn.image && Bun.deepEquals(volumeSettings(old.annotations).paths, paths))
    return
  const { isShipped } = await import('./paths.ts')
  const bundle = await replicator.ensure(fn.image.slice('bundle:'.length))
  for (const path of paths) isShipped(bundle, path)
}

function addedNotices(store: Store, step: Command): string[] {
  const { old, fn } = changedBy(store.routes, step)
  const { paths, sizeMb } = volumeSettings(fn?.annotations)
  const before: readonly string[] = volumeSettings(old?.annotations).paths
  const added = paths.filter(path => !before.includes(path))
  if (added.length === 0) return []
  const limit = sizeText(sizeMb * 2 ** 20)
  return [
    `note: ${fn?.name} keeps ${added.join(' and ')} in a volume of up to ${limit}; see fnd volumes`,
    ...fileNotices(added),
  ]
}

/** In the sandbox, what a service writes is in memory. */
function diskWarning(store: Store, step: Command): string | undefined {
  const { old, fn } = changedBy(store.routes, step)
  if (!fn || fn.annotations[annotationKeyOf(functionSettings.service.diskMb)] === undefined)
    return undefined
  const diskMbOf = (one: Fn) => readSettings(functionSettings.service, one.annotations).diskMb ?? 0
  const isUnchanged = old?.memoryMb === fn.memoryMb && diskMbOf(old) === diskMbOf(fn)
  if (isUnchanged || diskMbOf(fn) <= fn.memoryMb) return undefined
  return (
    `warning: ${fn.name} has --disk ${diskMbOf(fn)} and --memory ${fn.memoryMb}, but files ` +
    'outside a volume count as memory; raise --memory, or use --volume'
  )
}

function reviewStep({ routes }: Store, step: Command): string[] {
  if (step.type === 'app.delete') return routes.fnsOfApp(step.id).flatMap(one => keptNotices(one))
  const route = step.type.startsWith('fn.') && 'id' in step && routes.fnById(String(step.id))
  if (!route) return []
  if (step.type === 'fn.delete') return keptNotices(route)
  const fn =
    step.type === 'fn.update' || step.type === 'fn.deploy'
      ? patchedFn(route.fn, step.patch)
      : route.fn
  const isSplit =
    (step.type === 'fn.deploy' && (step.percent ?? 100) < 100) ||
    (step.type === 'fn.traffic' && step.shares.some(({ percent }) => percent % 100 !== 0))
  if (isSplit && hasVolume({ ...route, fn })) throw new FndError('volume-one-version')
  return keptNotices(route, fn)
}

/** A new function either gets the data that is kept under its name, or starts empty beside it. */
function keptDataNotices({ routes, state }: Store, steps: readonly Command[]): string[] {
  const created = steps.flatMap(step => (step.type === 'fn.create' ? step.fn : []))
  const volumes = created.length === 0 ? [] : state.volumes()
  const newApps = steps.flatMap(step => (step.type === 'app.create' ? step.app : []))
  return volumes.flatMap(({ name, last }) => {
    const [appName = '', fnName] = name.split('/')
    const app = routes.appByName(appName) ?? newApps.find(one => one.name === appName)
    const fn = created.find(one => one.appId === app?.id && one.name === fnName)
    if (fn === undefined) return []
    if (volumeSettings(fn.annotations).paths.length > 0)
      return `note: ${name} gets the volume that a deleted function of this name has left`
    const paths = Object.keys(last?.sizes ?? {}).join(' --volume ') || '<path>'
    return `warning: ${name} does not mount its kept volume; deploy with --volume ${paths}`
  })
}

function keptNotices(route: FnRoute, after?: Fn): string[] {
  if (!hasVolume(route)) return []
  const name = volumeNameOf(route)
  const { paths } = volumeSettings(after?.annotations)
  return volumeSettings(route.fn.annotations)
    .paths.filter(path => !paths.includes(path))
    .map(path => removalNotice(name, path, paths))
}
