/** Reads what the field `files` of a service names. */

import { posix, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import {
  type MountedFiles,
  type MountSource,
  packMountedFiles,
} from '../../bundler/mounted-files.ts'
import type { ProjectMount } from '../../bundler/mounted-links.ts'
import { volumePathOf } from '../../model/images/mounted-files.ts'
import { namedMounts } from '../../model/settings/container-setting-types.ts'
import { projectDirOf } from './find.ts'
import type { FileField, FuncFile } from './format.ts'
import type { ProjectFn } from './load.ts'

/** Undefined if it mounts none. `all` are the project's services. Throws `CliError`. */
export function mountedFilesOf(fn: ProjectFn, all: readonly ProjectFn[]): MountedFiles | undefined {
  const { dir, fields } = fn
  const { files = [], named_volumes = '' } = fields
  if (files.length === 0) return undefined
  const named = namedMounts.read(named_volumes) ?? []
  const sources = files.map((file): MountSource => {
    const source = { ...sourceOf(dir, file), projectDir: projectDirOf(fn) }
    const { sync, subpath, ignore } = fields.volume_options?.[source.target] ?? {}
    const name = named.find(({ target }) => target === source.target)?.name
    return sync && name
      ? { ...source, volume: volumePathOf(name, subpath), ignored: ignore }
      : source
  })
  const synced = sources.flatMap(({ volume, target }) => (volume ? target : []))
  return packMountedFiles(sources, otherTargetsOf(fields, synced), all.flatMap(mountsOf))
}

/** The mount points that get no files of the project. */
function otherTargetsOf(fields: FuncFile, synced: readonly string[] = []): string[] {
  const { volumes = '', tmpfs = '', named_volumes = '', secret_files = {} } = fields
  const named = (namedMounts.read(named_volumes) ?? []).map(({ target }) => target)
  return [
    ...`${volumes},${tmpfs}`.split(',').filter(Boolean),
    ...named.filter(target => !synced.includes(target)),
    ...Object.keys(secret_files),
  ]
}

function mountsOf({ dir, fields }: ProjectFn): ProjectMount[] {
  const files = (fields.files ?? []).map(({ source, target }) => ({
    source: source === undefined ? undefined : resolve(dir, source),
    target: posix.resolve('/', target),
  }))
  return [...files, ...otherTargetsOf(fields).map(target => ({ target }))]
}

function sourceOf(dir: string, { source, content, target, read_only }: FileField): MountSource {
  if ((source === undefined) === (content === undefined))
    throw new CliError('usage', `the file at ${target} needs either source or content`)
  return {
    source: source === undefined ? Buffer.from(content ?? '') : resolve(dir, source),
    target: posix.normalize(target).replace(/(?<=.)\/$/, ''),
    isReadOnly: read_only === true,
  }
}
