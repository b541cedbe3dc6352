/**
 * 0.8.0 ignored the modes and owners that secrets and configs state. Applying them restarts a
 * service, which an unchanged file must not do to a database. Pure.
 */

import type { FileModes } from '../../../model/images/file-modes.ts'
import { filesSetting } from '../../../model/images/mounted-files.ts'
import { annotationKeyOf } from '../../../model/setting.ts'
import { service as rows } from '../../../model/setting-sections/service.ts'
import type { WireFn } from '../../../wire/objects.ts'
import type { FuncFile } from '../../project/format.ts'
import type { Project, ProjectFn } from '../../project/load.ts'
import { hasVolume } from '../deployed-containers.ts'
import type { Deployment } from '../history.ts'
import type { Stack } from '../spec/stack.ts'
import { hashOf } from './volume-names.ts'

/**
 * The annotation with the hash of the stated modes that a service does not have, or with `none`.
 * Releases up to 0.8.0 do not write it.
 */
const unappliedKey = 'fnd-deploy/unapplied-modes'

/** A service with a volume keeps its former modes until the file states other ones. */
export function withDeployedModes(stack: Stack, project: Project, deployed: Deployment): Project {
  const fns = project.fns.map((fn): ProjectFn => {
    const { file_modes: modes = {}, ...fields } = fn.fields
    if (fields.files === undefined && fields.secret_files === undefined) return fn
    const stored = deployed.fns.find(one => one.name === fn.name)
    const present = deployed.fileModes?.get(fn.name) ?? {}
    const chosen = stack.services.get(fn.name)?.get('x-fnd', 'file_modes')?.entries()
    const stated = Object.entries(modes).filter(([path, one]) => one.exact && !chosen?.has(path))
    const hash = hashOf(JSON.stringify(stated.map(([path, one]) => [path, one.mode, one.owner])))
    const unapplied = stored?.annotations?.[unappliedKey]
    const isHeld = unapplied === undefined || unapplied === hash
    const held = stated.filter(
      ([path]) => isHeld && stored && hasIgnoredMode(stored, path, present),
    )
    const annotations = { ...fields.annotations, [unappliedKey]: held.length > 0 ? hash : 'none' }
    const kept = Object.entries(modes).flatMap(([path, mode]) => {
      const wanted = held.some(([one]) => one === path) ? present[path] : mode
      return wanted === undefined ? [] : [[path, wanted] as const]
    })
    if (held.length > 0) stack.reading.notes.add(warningOf(fn.name, Object.fromEntries(held)))
    const fileModes = kept.length > 0 && { file_modes: Object.fromEntries(kept) }
    return { ...fn, fields: { ...fields, annotations, ...fileModes } as FuncFile }
  })
  return { ...project, fns }
}

function hasIgnoredMode(stored: WireFn, path: string, present: FileModes): boolean {
  const { annotations = {} } = stored
  const secretFiles = Object(annotations[annotationKeyOf(rows.secretFiles)])
  const mayHaveFile = path in secretFiles || filesSetting in annotations
  return hasVolume(stored) && mayHaveFile && !present[path]?.exact
}

function warningOf(service: string, held: FileModes): string {
  return (
    `warning: ${service} keeps the modes that an earlier fnd gave to its secrets and configs, so ` +
    `that it need not restart; to apply the stated ones, set x-fnd.file_modes: ${JSON.stringify(held)}`
  )
}
