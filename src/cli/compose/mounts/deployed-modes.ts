/**
 * 0.8.0 ignored the modes and owners that secrets and configs state. Applying them restarts a
 * service, which an unchanged file must not do to a database. Pure.
 */

import type { FileModes } from '../../../model/images/file-modes.ts'
import { service as rows } from '../../../model/settings/sections/service.ts'
import { annotationKeyOf } from '../../../model/settings/setting.ts'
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

/** Whether a stored service may still have the modes that 0.8.0 gave to its files. */
export function mayHaveFormerModes(stored: WireFn): boolean {
  return hasVolume(stored) && stored.annotations?.[unappliedKey] !== 'none'
}

/**
 * A service with a volume keeps its former modes until the file states other ones, or restarts it
 * with other secrets or configs.
 */
export function withDeployedModes(
  stack: Stack,
  project: Project,
  deployed: Pick<Deployment, 'fns' | 'fileModes'>,
  fileTargets: ReadonlyMap<string, readonly string[]>,
): Project {
  const fns = project.fns.map((fn): ProjectFn => {
    const { file_modes: modes = {}, ...fields } = fn.fields
    if (fields.files === undefined && fields.secret_files === undefined) return fn
    const stored = deployed.fns.find(one => one.name === fn.name)
    const present = deployed.fileModes?.get(fn.name) ?? {}
    const chosen = stack.services.get(fn.name)?.get('x-fnd', 'file_modes')?.entries()
    const stated = Object.entries(modes).filter(([path, one]) => one.exact && !chosen?.has(path))
    const hash = hashOf(JSON.stringify(stated.map(([path, one]) => [path, one.mode, one.owner])))
    const unapplied = stored?.annotations?.[unappliedKey]
    const isHeld =
      (unapplied === undefined || unapplied === hash) &&
      stored !== undefined &&
      hasVolume(stored) &&
      hasFilesOf(fn, stored, fileTargets.get(fn.name))
    const held = stated.filter(([path]) => isHeld && !present[path]?.exact)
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

/** Unknown `targets` count as unchanged, so that a database keeps running. */
function hasFilesOf(
  { fields }: ProjectFn,
  stored: WireFn,
  targets: readonly string[] | undefined,
): boolean {
  const secretFiles = stored.annotations?.[annotationKeyOf(rows.secretFiles)] ?? {}
  return (
    Bun.deepEquals(secretFiles, fields.secret_files ?? {}) &&
    (fields.files ?? []).every(({ target }) => targets?.includes(target) ?? true)
  )
}

function warningOf(service: string, held: FileModes): string {
  return (
    `warning: ${service} keeps the modes that an earlier fnd gave to its secrets and configs, so ` +
    `that it need not restart; to apply the stated ones, set x-fnd.file_modes: ${JSON.stringify(held)}`
  )
}
