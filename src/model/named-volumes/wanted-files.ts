/**
 * The one version of the project's files that each synced volume of an app should have. Pure.
 *
 * Each service has a bundle of its own, which leaves out what its other mounts hide. A volume's
 * version is therefore a list of sources, one for each mount, in the order of their precedence. The
 * state machine calls these functions, so changing their results needs a new command version.
 */

import { assert } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import type { Fn } from '../objects.ts'

export const wantedFilesSince = 12

/** Asks the home, once, to restart the services whose files have changed since their start. */
export type RestartRequest = is.Infer<typeof isRestartRequest>
export const isRestartRequest = is.object({
  id: is.text,
  /** By default, these are all services that mount the volume. */
  services: is.optional(is.array(is.text)),
  /** Leaves out a service whose files have changed back to those that it started with. */
  onlyIfDifferent: is.optional(is.boolean),
})

/** The files that one mount of a service brings to a named volume. */
export type FileSource = is.Infer<typeof isFileSource>
export const isFileSource = is.object({
  /** The name of the named volume. */
  volume: is.text,
  /** Empty for the whole volume. */
  subpath: is.text,
  service: is.text,
  target: is.text,
  /** The hash of the service's `files`. */
  bundle: is.text,
  /** The paths below the mount point that are ignored, or that other mounts hide. */
  covered: is.array(is.text),
  /** Set when files go back. It is no part of the source's identity, and 0.9.0 only stores it. */
  restart: is.optional(isRestartRequest),
})

/** The sources of all synced volumes of an app. */
export type WantedFiles = readonly FileSource[]

export type Service = Pick<Fn, 'name' | 'annotations'>

const isLayout = is.object({
  mounts: is.array(
    is.object({
      name: is.text,
      target: is.text,
      subpath: is.optional(is.text),
      isSynced: is.optional(is.boolean),
      ignored: is.optional(is.array(is.text)),
    }),
  ),
})

/** Does not use the table of settings, whose rules may differ between the releases of a cluster. */
function readSetting<T>({ annotations }: Service, name: string, check: is.Check<T>): T | undefined {
  try {
    const value: unknown = JSON.parse(annotations[`fnd.io/${name}`] ?? 'null')
    return check(value) ? value : undefined
  } catch {
    return undefined
  }
}

function mountsOf(service: Service): is.Infer<typeof isLayout>['mounts'] {
  return readSetting(service, 'volume-layout', isLayout)?.mounts ?? []
}

function runsOnce(service: Service): boolean {
  return readSetting(service, 'run-once', is.boolean) === true
}

/** The hash of the service's `files`. */
export function bundleOf(service: Service): string | undefined {
  return readSetting(service, 'files', is.text)
}

export function fileSourcesOf(service: Service): FileSource[] {
  const bundle = bundleOf(service)
  if (bundle === undefined) return []
  const mounts = mountsOf(service)
  const points = [
    ...mounts.map(({ target }) => target),
    ...['volumes', 'tmpfs'].flatMap(name => readSetting(service, name, is.text)?.split(',') ?? []),
    ...Object.keys(readSetting(service, 'secret-files', is.anyObject) ?? {}),
  ]
  return mounts
    .filter(({ isSynced }) => isSynced)
    .map(({ name: volume, subpath = '', target, ignored = [] }) => {
      const covered = [...pointsBelow(target, points), ...ignored].sort()
      return { volume, subpath, service: service.name, target, bundle, covered }
    })
}

/** The mount points that lie inside `target`, relative to it. */
export function pointsBelow(target: string, points: readonly string[]): string[] {
  return points.filter(one => one.startsWith(`${target}/`)).map(one => one.slice(target.length + 1))
}

/** Jobs come last, because a job that has failed stays stored with files that nothing serves. */
export function filesOfServices(services: readonly Service[]): FileSource[] {
  return services
    .toSorted((a, b) => Number(runsOnce(a)) - Number(runsOnce(b)))
    .flatMap(fileSourcesOf)
}

/** The services of an app during one step of a deploy. */
export interface DeployStep {
  /** The services that the step stores, or the jobs that it runs. */
  readonly present: readonly Service[]
  /** The deploy's other services, with their new files. */
  readonly others: readonly Service[]
  /** The names of the stored services that the step does not remove. */
  readonly staying: readonly string[]
}

/**
 * Gives the deploy's version to every folder that a service of the step mounts. Other folders wait
 * for their own step, so that a deploy which fails early leaves them alone.
 */
export function filesAfterStep(wanted: WantedFiles, step: DeployStep): FileSource[] {
  const { present, others, staying } = step
  const mounted = filesOfServices(present)
  const deployed = filesOfServices([...present, ...others])
  const needed = deployed.filter(source => mounted.some(one => liesIn(source, one)))
  const stays = (source: FileSource): boolean => {
    const service = present.find(({ name }) => name === source.service)
    if (service !== undefined) return keepsWithoutFiles(service, source)
    const isReplaced = needed.some(
      one => one.service === source.service && isSamePlace(one, source),
    )
    return staying.includes(source.service) && !isReplaced
  }
  // The deploy's sources at the head of the list keep their order, so a repeat changes nothing.
  const firstOlder = wanted.findIndex(source => !includesAll(deployed, [source]))
  const ahead = firstOlder < 0 ? wanted : wanted.slice(0, firstOlder)
  const behind = wanted.slice(ahead.length).filter(source => !includesAll(needed, [source]))
  const result = [
    ...needed.filter(source => !includesAll(ahead, [source])),
    ...ahead,
    ...behind.filter(source => includesAll(deployed, [source]) || stays(source)),
  ]
  const older = result.findIndex(source => !includesAll(deployed, [source]))
  const deciding = older < 0 ? result : result.slice(0, older)
  assert(includesAll(deciding, mounted), 'no older files come before those of the step')
  return withRestart(result, undefined)
}

/**
 * Follows a change of one service, which is undefined where it does not exist. The files of a
 * service that switches to another version come first, as in a rollback or after a failed rollout.
 */
export function filesAfterChange(
  wanted: WantedFiles,
  before: Service | undefined,
  after: Service | undefined,
): WantedFiles {
  const result = withChange(wanted, before, after)
  const { name } = after ?? before ?? {}
  const ofOthers = (files: WantedFiles): WantedFiles => files.filter(one => one.service !== name)
  assert(includesAll(result, after ? fileSourcesOf(after) : []), "a service's files are wanted")
  assert(areSame(ofOthers(result), ofOthers(wanted)), 'other services keep their files and order')
  return result
}

function withChange(
  wanted: WantedFiles,
  before: Service | undefined,
  after: Service | undefined,
): WantedFiles {
  const { name } = after ?? before ?? {}
  const own = after ? fileSourcesOf(after) : []
  const staying = wanted.filter(
    one => one.service !== name || (after !== undefined && keepsWithoutFiles(after, one)),
  )
  // An earlier step of a deploy may have added the files already.
  if (own.length > 0 && includesAll(wanted, own)) return wanted
  if (own.length === 0 || after === undefined) return staying
  if (runsOnce(after)) return [...staying, ...own]
  if ((before && fileSourcesOf(before)[0]?.bundle) !== own[0]?.bundle) return [...own, ...staying]
  // Only the mounts have changed, so the service keeps its rank.
  const at = wanted.findIndex(one => one.service === name)
  const rank = at < 0 ? 0 : wanted.slice(0, at).filter(one => staying.includes(one)).length
  return staying.toSpliced(rank, 0, ...own)
}

/**
 * Takes back the files of a deploy that ends with these `jobs`. A volume keeps them only if no
 * such job mounts it, and the deploy has already stored all services that do.
 */
export function filesAfterFailure(
  wanted: WantedFiles,
  former: WantedFiles,
  stored: readonly Service[],
  jobs: readonly string[],
): FileSource[] {
  const ofStored = stored.flatMap(fileSourcesOf)
  const volumes = wanted
    .filter(one => jobs.includes(one.service) || !includesAll(ofStored, [one]))
    .map(({ volume }) => volume)
  const goesBack = ({ volume }: FileSource): boolean => volumes.includes(volume)
  return [...former.filter(goesBack), ...wanted.filter(one => !goesBack(one))]
}

/** Replaces any earlier request, which must not restart a service on a later deploy's files. */
export function withRestart(
  wanted: WantedFiles,
  restart: RestartRequest | undefined,
): FileSource[] {
  return wanted.map(({ restart: _, ...source }) => ({ ...source, ...(restart && { restart }) }))
}

export function restartRequestOf(wanted: WantedFiles): RestartRequest | undefined {
  return wanted.find(({ restart }) => restart !== undefined)?.restart
}

export function includesAll(wanted: WantedFiles, sources: WantedFiles): boolean {
  const texts = new Set(wanted.map(textOf))
  return sources.every(source => texts.has(textOf(source)))
}

export function areSame(a: WantedFiles, b: WantedFiles): boolean {
  return a.map(textOf).join() === b.map(textOf).join()
}

function textOf({ volume, subpath, service, target, bundle, covered }: FileSource): string {
  return JSON.stringify([volume, subpath, service, target, bundle, covered])
}

export function mountsPlaceOf(service: Service, source: FileSource): boolean {
  const places = mountsOf(service).map(({ name, subpath = '' }) => ({ volume: name, subpath }))
  return places.some(place => isSamePlace(place, source))
}

export function isSamePlace(a: Place, b: Place): boolean {
  return a.volume === b.volume && a.subpath === b.subpath
}

function liesIn(inner: Place, { volume, subpath }: Place): boolean {
  return (
    inner.volume === volume && (subpath === '' || `${inner.subpath}/`.startsWith(`${subpath}/`))
  )
}

type Place = Pick<FileSource, 'volume' | 'subpath'>

/**
 * A folder that a checkout lacks is mounted without files, and the volume keeps those that it has.
 * Their source stays, so that the rollback of a later deploy can bring them back.
 */
function keepsWithoutFiles(service: Service, source: FileSource): boolean {
  const isReplaced = fileSourcesOf(service).some(one => isSamePlace(one, source))
  return !isReplaced && mountsPlaceOf(service, source)
}
