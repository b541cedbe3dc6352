/** Places the named volumes of a project, including those that a later request brings. */

import { assignVolumes } from '../../model/named-volumes/assign.ts'
import type { ChangedService } from '../../model/named-volumes/wanted.ts'
import {
  areSame,
  type DeployStep,
  filesAfterStep,
  type Service,
} from '../../model/named-volumes/wanted-files.ts'
import type { Annotations, Fn } from '../../model/objects.ts'
import { retiredMarker } from '../../model/releases/release.ts'
import { stoppedSetting } from '../../model/services/stopped.ts'
import { namedMounts } from '../../model/settings/container-setting-types.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { annotationKeyOf } from '../../model/settings/setting.ts'
import {
  keepImageVolumesSetting,
  mayUseVolumes,
  namedVolumesSetting,
  volumeSettings,
  volumesSetting,
} from '../../model/volumes/volume-settings.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import { mergeAnnotations } from '../../store/state/patch.ts'
import type { Reads } from '../../store/state/state.ts'
import type { PlannedMounts } from '../../volumes/uploads/claims.ts'
import type { ProjectFn, ProjectInput } from '../../wire/deploys.ts'
import { withRemovals } from './compare.ts'

const { args, entrypointArgs } = functionSettings.service
const commandKeys = [args, entrypointArgs].map(annotationKeyOf)

export interface PlannedVolumes {
  /** The request's functions with their layouts. */
  readonly functions: readonly ProjectFn[]
  /** The services with volumes that other requests of the deploy bring, as they will be. */
  readonly others: readonly Service[]
}

/** Throws `FndError` to refuse the project. */
export function planVolumes(
  state: Pick<Reads, 'volumes'>,
  input: ProjectInput,
  stored: readonly Fn[],
): PlannedVolumes {
  const storedByName = new Map(stored.map(fn => [fn.name, fn]))
  const changed = allFunctionsOf(input)
    .map((wanted): ChangedService => {
      const old = storedByName.get(wanted.name)
      const { annotations = {} } = input.prune && old ? withRemovals(wanted, old) : wanted
      return {
        name: wanted.name,
        image: wanted.image || (old?.image ?? ''),
        annotations: patched(old?.annotations ?? {}, annotations),
        setsPaths: volumesSetting in annotations,
      }
    })
    .filter(({ annotations }) => mayUseVolumes(annotations))
  if (changed.length === 0) return { functions: input.functions, others: [] }
  const assigned = assignVolumes(
    { name: input.name, services: stored, volumes: state.volumes() },
    changed,
  )
  const functions = input.functions.map(fn => ({
    ...fn,
    annotations: { ...fn.annotations, ...assigned.get(fn.name) },
  }))
  const others = changed
    .filter(({ name }) => !functions.some(fn => fn.name === name))
    .map(({ name, annotations }) => ({
      name,
      annotations: patched(annotations, assigned.get(name) ?? {}),
    }))
  return { functions, others }
}

function patched(stored: Annotations, given: Readonly<Record<string, unknown>>): Annotations {
  const patch = Object.entries(given).map(([key, value]) => [key, JSON.stringify(value)])
  return mergeAnnotations(stored, Object.fromEntries(patch))
}

/** The command that gives the synced volumes the files of this step, unless they have them. */
export function planFiles(
  state: Pick<Reads, 'wantedFiles'>,
  appId: string,
  step: DeployStep,
): ObjectCommand[] {
  const wanted = state.wantedFiles(appId)
  const sources = filesAfterStep(wanted, step)
  return areSame(sources, wanted) ? [] : [{ type: 'files.set', appId, sources }]
}

/**
 * The services that the project has renamed, each with its successor. Under both names, a
 * database would run twice on the same files.
 */
export function findRenamed(
  input: ProjectInput,
  stored: readonly Fn[],
  planned: readonly Fn[],
): [former: Fn, successor: Fn][] {
  if (!input.is_whole && !input.rest?.is_whole) return []
  const names = allFunctionsOf(input).map(({ name }) => name)
  const writtenBy = (fn?: Fn) =>
    volumeSettings(fn?.annotations).mounts.filter(one => !one.isReadOnly)
  const addedTo = (fn: Fn) => {
    const before = writtenBy(stored.find(({ id }) => id === fn.id))
    return writtenBy(fn).filter(({ name }) => !before.some(one => one.name === name))
  }
  // A shared synced volume suggests a rename only if the command is the same too, because many
  // different services mount the project's code or configuration at the same path.
  const hasSameCommand = (a: Fn, b: Fn) =>
    commandKeys.every(key => a.annotations[key] === b.annotations[key])
  const replaces = (fn: Fn, old: Fn) =>
    addedTo(fn).some(({ name, target }) =>
      writtenBy(old)
        .filter(one => !one.isSynced || hasSameCommand(fn, old))
        .some(one => one.name === name && (one.target === target || fn.image === old.image)),
    )
  return stored
    .filter(old => !names.includes(old.name))
    .flatMap((old): [Fn, Fn][] => {
      const successor = planned.find(fn => replaces(fn, old))
      return successor === undefined ? [] : [[old, successor]]
    })
}

/**
 * Stops a service that has been renamed. The service also loses its mounts and aliases, because
 * `fnd start` of its app would start it again.
 */
export function retirementOf({ id }: Fn, atMs: number): ObjectCommand {
  const annotations = {
    [stoppedSetting]: String(atMs),
    [retiredMarker]: String(atMs),
    [namedVolumesSetting]: '""',
    [keepImageVolumesSetting]: '""',
    [annotationKeyOf(functionSettings.service.aliases)]: '""',
  }
  return { type: 'fn.update', id, atMs, patch: { annotations } }
}

/** Where the stored functions will have named volumes after the last step of the deploy. */
export function plannedMountsOf(
  state: Pick<Reads, 'fns'>,
  appId: string,
  input: ProjectInput,
): PlannedMounts[] {
  return allFunctionsOf(input).flatMap(({ name, annotations }) => {
    const mounts = namedMounts.read(String(annotations?.[namedVolumesSetting] ?? ''))
    if (mounts === undefined) return []
    const stored = state.fns({ appId, name }, { after: '', limit: 1 })
    return stored.map(({ id }) => ({ fnId: id, targets: mounts.map(one => one.target) }))
  })
}

function allFunctionsOf({
  functions,
  rest,
}: ProjectInput): Pick<ProjectFn, 'name' | 'image' | 'annotations'>[] {
  const others = rest?.functions.filter(one => !functions.some(({ name }) => name === one.name))
  return [...functions, ...(others ?? [])]
}
