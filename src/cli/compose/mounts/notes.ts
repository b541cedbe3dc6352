/** Says where a mount behaves differently from what its author may expect. Pure. */
import { posix } from 'node:path'
import { isBelow, relativePath } from '../../../bundler/platform.ts'
import type { Stack } from '../spec/stack.ts'
import type { MountPlan } from './plan.ts'
import { copyCommand, fixOf, type MountHistory } from './sources.ts'
import { hashOf } from './volume-names.ts'

export function mountNotesOf(
  stack: Stack,
  plans: readonly MountPlan[],
  history: MountHistory,
): string[] {
  return plans.flatMap(plan => {
    const outer = plans.filter(one => isBelow(plan.source.path, one.source.path))
    const own = plan.place ? unsentNoteOf(stack, plan, history) : uploadNoteOf(plan, history)
    return [...(own === undefined ? [] : [own]), ...outer.flatMap(one => nestingNotesOf(plan, one))]
  })
}

function uploadNoteOf({ source }: MountPlan, { layouts }: MountHistory): string | undefined {
  const { label, mounts } = source
  const [former] = mounts.flatMap(
    ({ service, target }) => layouts.get(service)?.mounts.find(one => one.target === target) ?? [],
  )
  if (!former?.isSynced) return undefined
  return `${label} now has only the project's files; anything that was written there stays in the volume ${former.name}`
}

function unsentNoteOf(
  stack: Stack,
  { source, place, sendsFiles }: MountPlan,
  history: MountHistory,
): string | undefined {
  if (place === undefined || sendsFiles) return undefined
  const { label, hasFiles, isWritable, choice } = source
  const [exists, wasUploaded] = [
    history.volumes.has(place.volume),
    history.uploads.has(hashOf(label)),
  ]
  const copy = `to copy them in: ${copyCommand(stack, source)}`
  if (source.kind === 'other') return undefined
  if (hasFiles && exists)
    return `${label} stays a volume, so its files here are not uploaded; ${fixOf(source, 'sync')} changes that, or ${copy}`
  if (hasFiles && wasUploaded)
    return `${label} is no longer uploaded, and its volume begins with the files of the running containers that can write there; if there are none, ${copy}`
  if (hasFiles)
    return `warning: the new volume ${place.volume} lacks the files of ${label}; ${copy}`
  if (wasUploaded && choice !== 'volume')
    return `warning: ${label} is now missing or empty, so its volume keeps all its files; fnd volumes rm deletes them`
  if (isWritable || exists || place.subpath !== '') return undefined
  return `warning: ${label} has no files, and no service can write any; is it not built yet?`
}

function nestingNotesOf(inner: MountPlan, outer: MountPlan): string[] {
  if (inner.place === undefined || inner.place.volume === outer.place?.volume) return []
  const { label, path, mounts, hasFiles, isWritable } = inner.source
  const below = relativePath(outer.source.path, path)
  const notes = outer.source.mounts.flatMap(({ service, target, isReadOnly }) => {
    const seenAt = posix.join(target, below)
    const isMounted = mounts.some(one => one.service === service && one.target === seenAt)
    if (isMounted || (isReadOnly && !isWritable)) return []
    return `warning: ${label} has a volume apart from ${outer.source.label}, so ${service} has other files at ${seenAt}; mount ${label} there too if it needs the same`
  })
  if (hasFiles && !inner.sendsFiles && outer.place === undefined) {
    const fix = "make sure that this folder's .fndignore names it"
    notes.push(
      `warning: the data in ${label} lies within the uploaded folder ${outer.source.label}; ${fix}`,
    )
  }
  return notes
}
