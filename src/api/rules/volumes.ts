/** Says what a change does to the files that functions keep. */

import { shellWord } from '../../base/shell-word.ts'
import { imageServiceOf } from '../../model/images/service.ts'
import type { Fn } from '../../model/objects.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { annotationKeyOf, readSettings } from '../../model/settings/setting.ts'
import {
  usesNamedVolumes,
  volumeNameOf,
  volumeSettings,
} from '../../model/volumes/volume-settings.ts'
import { notice } from '../../model/warnings/notices.ts'
import type { FnState } from '../../store/state/transition.ts'
import { fileNotices, removalNotice } from '../../volumes/messages/path-notices.ts'
import { sizeText } from '../../volumes/messages/texts.ts'
import { forWrittenFns, isRollback, type Rule } from './rule.ts'

function pathsOf(state: FnState | undefined): readonly string[] {
  return volumeSettings(state?.fn.annotations).paths
}

export const removedPaths: Rule = ({ fns }, { undoesDeploy }) =>
  fns.flatMap(change => {
    const { before, after } = change
    if (before === undefined) return []
    const isUndone = undoesDeploy || isRollback(change)
    const named = volumeSettings(after?.fn.annotations).mounts.map(({ dir }) => dir)
    const removed = pathsOf(before).filter(path => ![...pathsOf(after), ...named].includes(path))
    return removed.map(path =>
      removalNotice(volumeNameOf(before), path, after && pathsOf(after), isUndone),
    )
  })

export const addedPaths: Rule = forWrittenFns(({ before, after }) => {
  const added = pathsOf(after).filter(path => !pathsOf(before).includes(path))
  if (added.length === 0) return []
  const { name, annotations } = after.fn
  const limit = sizeText(volumeSettings(annotations).sizeMb * 2 ** 20)
  const message = `note: ${name} keeps ${added.join(' and ')} in a volume of up to ${limit}; see fnd volumes`
  return [notice('volume-added', message), ...fileNotices(added)]
})

/** A new function either gets the data that is kept under its name, or starts empty beside it. */
export const keptVolume: Rule = forWrittenFns(({ before, after }, { state }) => {
  const name = volumeNameOf(after)
  const volume = before === undefined && state.volumes().find(one => one.name === name)
  // Named volumes belong to the app, and have notices of their own.
  if (!volume || volume.names || volumeSettings(after.fn.annotations).layout) return []
  if (pathsOf(after).length > 0) {
    // The release command of a first deploy creates the volume before its function exists.
    if (!state.hasDeletedFn(after.app.name, after.fn.name)) return []
    return [notice('volume-reused', `note: ${name} gets the volume that was kept under this name`)]
  }
  const paths = Object.keys(volume.last?.sizes ?? {}).map(shellWord)
  const fix = usesNamedVolumes(after.fn.annotations)
    ? `mount a named volume at ${paths.join(' and ') || 'its path'}`
    : `deploy with --volume ${paths.join(' --volume ') || '<path>'}`
  const message = `warning: ${name} does not mount its kept volume; ${fix}`
  return [notice('volume-not-mounted', message)]
})

export const diskInMemory: Rule = forWrittenFns(({ before, after: { wanted: fn } }, facts) => {
  if (fn.annotations[annotationKeyOf(functionSettings.service.diskMb)] === undefined) return []
  // A container writes to its daemon's disk.
  if (imageServiceOf(fn) !== undefined) return []
  const diskMbOf = (one: Fn) => readSettings(functionSettings.service, one.annotations).diskMb ?? 0
  const isUnchanged = before?.fn.memoryMb === fn.memoryMb && diskMbOf(before.fn) === diskMbOf(fn)
  if (isUnchanged || diskMbOf(fn) <= fn.memoryMb || !facts.isSandboxed()) return []
  const message =
    `warning: ${fn.name} has --disk ${diskMbOf(fn)} and --memory ${fn.memoryMb}, but files ` +
    'outside a volume count as memory; raise --memory, or use --volume'
  return [notice('disk-counts-as-memory', message)]
})
