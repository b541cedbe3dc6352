/** Places the named volumes of every changed service, and says what becomes of their data. */

import { shellWord } from '../../base/shell-word.ts'
import { assignVolumes } from '../../model/named-volumes/assign.ts'
import { refusal } from '../../model/named-volumes/wanted.ts'
import type { Annotations } from '../../model/objects.ts'
import { restoringSetting } from '../../model/settings/settings.ts'
import {
  hasVolume,
  imageVolumesSetting,
  mayUseVolumes,
  membersOf,
  sharedSettingsOf,
  volumeNameOf,
  volumeSettings,
  volumesSetting,
} from '../../model/volumes/volume-settings.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { Command } from '../../store/state/commands.ts'
import { mapSteps, stepsIn } from '../../store/state/commands.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import type { FnChange, Transition } from '../../store/state/transition.ts'
import { afterRollbackText } from '../../volumes/messages/path-notices.ts'
import { type Facts, forWrittenFns, isRollback, isWritten, type Rule } from './rule.ts'

/** Adds each service's layout to the step that writes it. Throws `FndError` if there is none. */
export function withVolumeLayouts(
  command: Command,
  all: readonly Transition[],
  facts: Facts,
): Command {
  const patches = new Map(all.flatMap(one => layoutPatchesOf(one, facts)))
  if (patches.size === 0) return command
  const updatedIds = stepsIn(command).flatMap(step => (step.type === 'fn.update' ? step.id : []))
  return mapSteps(command, step => {
    if (step.type === 'fn.traffic' && patches.has(step.id) && !updatedIds.includes(step.id))
      throw refusal('that version cannot mount the same named volumes; deploy it instead')
    if (step.type === 'fn.create')
      return { ...step, fn: patchedFn(step.fn, { annotations: patches.get(step.fn.id) ?? {} }) }
    if (step.type !== 'fn.update' && step.type !== 'fn.deploy') return step
    const annotations = { ...step.patch.annotations, ...patches.get(step.id) }
    return { ...step, patch: { ...step.patch, annotations } }
  })
}

function layoutPatchesOf(
  { before, after, fns }: Transition,
  { state }: Facts,
): [string, Annotations][] {
  // The restore of an app brings the layouts that fit the files in its backup.
  if (after === undefined || restoringSetting in after.app.annotations) return []
  const changed = fns
    .filter(isWritten)
    .map(change => ({ ...change.after.wanted, setsPaths: setsPaths(change) }))
    .filter(({ annotations }) => mayUseVolumes(annotations))
  if (changed.length === 0) return []
  const services = Array.from(before?.fns.values() ?? [], ({ fn }) => fn)
  const app = { name: after.app.name, services, volumes: state.volumes() }
  const assigned = assignVolumes(app, changed)
  return changed.flatMap(({ id, name, annotations }): [string, Annotations][] => {
    const differing = Object.entries(assigned.get(name) ?? {})
      .filter(([key, value]) => !Bun.deepEquals(JSON.parse(annotations[key] ?? '""'), value))
      .map(([key, value]) => [key, JSON.stringify(value)])
    return differing.length === 0 ? [] : [[id, Object.fromEntries(differing)]]
  })
}

function setsPaths({ before, steps }: FnChange): boolean {
  const isSetIn = (step: Command) => volumesSetting in (Object(step).patch?.annotations ?? {})
  return before === undefined || steps.some(isSetIn)
}

/** A renamed volume or a corrected mount path starts a database empty, without any error. */
export function replacedVolumes({ fns }: Transition): Notice[] {
  return fns.flatMap(({ before, after }) => {
    const { mounts } = volumeSettings(after?.fn.annotations)
    return volumeSettings(before?.fn.annotations).mounts.flatMap(({ name, dir, target }) => {
      const successor = mounts.find(one => one.target === target && one.dir !== dir)
      if (successor === undefined) return []
      const message =
        `warning: ${after?.fn.name} gets other files at ${target}, those of ${successor.name}; ` +
        `its data so far stays in ${name}; to go on with that data, mount ${name} at ${target}`
      return notice('volume-replaced', message)
    })
  })
}

export const changedMounts: Rule = ({ fns, after: app }, { undoesDeploy }) =>
  fns.flatMap(change => {
    const { before, after } = change
    const old = volumeSettings(before?.fn.annotations)
    const { mounts } = volumeSettings(after?.fn.annotations)
    const notices: Notice[] = []
    for (const { name, target, dir, isOfImage, isReadOnly } of mounts) {
      if (!after || old.mounts.some(one => one.name === name && one.target === target)) continue
      const what = isOfImage
        ? `keeps its image's VOLUME ${target} as ${name}`
        : `mounts ${name} at ${target}${isReadOnly ? ', read-only' : ''}`
      const files = old.paths.includes(dir) ? ', with the files that it has there' : ''
      const message = `note: ${after.fn.name} ${what}${files}; fnd volumes lists it under ${volumeNameOf({ app: after.app, fn: after.fn })}`
      notices.push(notice('volume-added', message))
    }
    for (const { name, dir, target, isOfImage } of old.mounts) {
      // The user has never named an image's volume, and may not know that it has the only data.
      if (isOfImage && mounts.some(one => one.target === target)) continue
      const isMounted = app?.fns.values().some(({ fn }) => {
        const { layout, mounts } = volumeSettings(fn.annotations)
        return mounts.some(
          one => one.name === name || (one.dir === dir && layout?.volume === old.layout?.volume),
        )
      })
      if (before === undefined || isMounted) continue
      const volume = volumeNameOf(before)
      const fate =
        undoesDeploy || isRollback(change)
          ? `; ${afterRollbackText(volume, name)}`
          : ', whose data is kept for any service that mounts that name; ' +
            `to delete it: fnd volumes rm ${shellWord(volume)} ${name}`
      const message = `note: ${before.fn.name} no longer mounts ${name}${fate}`
      notices.push(notice('volume-path-removed', message))
    }
    return notices
  })

/** One service's setting lets the others lose their latest writes too. */
export const sharedFailover: Rule = ({ before, after }) => {
  const exposedIn = (app: Transition['after']) => {
    const all = [...(app?.fns.values() ?? [])].filter(hasVolume)
    const asking = all.filter(({ fn }) => volumeSettings(fn.annotations).failsOver)
    const volumes = new Set(
      asking.map(volumeNameOf).filter(name => sharedSettingsOf(membersOf(name, all)).failsOver),
    )
    return all.filter(one => !asking.includes(one) && volumes.has(volumeNameOf(one)))
  }
  const known = exposedIn(before).map(({ fn }) => fn.id)
  return exposedIn(after)
    .filter(({ fn }) => !known.includes(fn.id))
    .map(one =>
      notice(
        'volume-shared',
        `note: ${one.fn.name} fails over too, because it shares ${volumeNameOf(one)} with a service that has --volume-failover`,
      ),
    )
}

export const unknownImageVolumes: Rule = forWrittenFns(({ before, after: { fn } }) => {
  const keeps = (annotations?: Annotations) => volumeSettings(annotations).keepsImageVolumes
  const isNew = keeps(fn.annotations) && !keeps(before?.fn.annotations)
  if (!isNew || imageVolumesSetting in fn.annotations || fn.image.startsWith('bundle:')) return []
  const message = `warning: ${fn.name} keeps no VOLUME of its image until fnd deploy has read the image`
  return [notice('volume-not-mounted', message)]
})
