/** The local paths that services mount, and the messages about them. Pure. */

import { posix } from 'node:path'
import { shellWord } from '../../../base/shell-word.ts'
import { isWithin, relativePath } from '../../../bundler/platform.ts'
import type { FileModes } from '../../../model/images/file-modes.ts'
import type { VolumeLayout } from '../../../model/named-volumes/layout.ts'
import type { Disk } from '../disk.ts'
import type { Stack } from '../spec/stack.ts'
import type { Value } from '../spec/value.ts'
import { inspectFolder } from './contents.ts'

/** What earlier deploys have made of the app's mounts. */
export interface MountHistory {
  /** The names of the app's named volumes, including those that nothing mounts now. */
  readonly volumes: ReadonlySet<string>
  /** The hashes of the labels of all sources whose files have been uploaded. */
  readonly uploads: ReadonlySet<string>
  /** By named volume: the volume of `fnd volumes` in which it is stored, without the app. */
  readonly storedIn: ReadonlyMap<string, string>
  /** By service. */
  readonly layouts: ReadonlyMap<string, VolumeLayout>
  /** By service. */
  readonly fileModes?: ReadonlyMap<string, FileModes>
}

const choices = ['sync', 'volume', 'upload', 'omit'] as const
export type Choice = (typeof choices)[number]

export interface Mount {
  readonly service: string
  readonly item: Value
  readonly target: string
  readonly isReadOnly: boolean
}

export interface Source {
  readonly path: string
  /** The path relative to the first Compose file, unless it is a path of the host. */
  readonly label: string
  readonly isOfHost: boolean
  readonly kind: ReturnType<Disk['kindOf']>
  /** False for a missing path, and for a folder that has only placeholders. */
  readonly hasFiles: boolean
  readonly isWritable: boolean
  /** What `x-fnd.mounts` says. */
  readonly choice: Choice | undefined
  readonly mounts: readonly [Mount, ...Mount[]]
}

export const systemPath = /^\/(?:$|(?:etc|proc|sys|dev|run|var\/run)(?:\/|$))/

export function sourcesOf(stack: Stack, binds: readonly Mount[]): Source[] {
  const byPath = Map.groupBy(binds, ({ item }) => item.get('source')?.path() ?? '')
  const chosen = new Map<string, Choice | undefined>()
  for (const [key, value] of stack.root.get('x-fnd', 'mounts')?.entries() ?? []) {
    const path = value.with(key).path()
    if (!byPath.has(path)) value.warn('has no effect, because no service mounts that path')
    const choice = choices.find(one => one === value.text())
    chosen.set(path, choice ?? value.refuse('must be sync, volume, upload or omit'))
  }
  return Array.from(byPath, ([path, mounts]) =>
    sourceOf(stack, path, mounts as [Mount], chosen.get(path)),
  )
}

function sourceOf(
  stack: Stack,
  path: string,
  mounts: Source['mounts'],
  chosen: Choice | undefined,
): Source {
  const { dir } = stack
  const written = mounts[0].item.textOf('source') ?? ''
  const isOutside = dir === '/' || !isWithin(path, dir)
  const isAbsolute = /^(?:[/~\\]|\w:)/.test(written)
  // On Linux, `C:\data` resolves to a path in the project.
  const isOfHost = isOutside ? isAbsolute || systemPath.test(path) : /^\w:/.test(written)
  const label = isOfHost ? posix.join(written, '.') : labelOf(relativePath(dir, path))
  const choice =
    chosen ?? (['/etc/localtime', '/etc/timezone'].includes(label) ? 'omit' : undefined)
  const kind = stack.reading.disk.kindOf(path)
  const isRead = choice !== 'omit' && (choice !== undefined || !isOfHost)
  const hasFiles =
    kind === 'folder' ? isRead && !inspectFolder(stack, path).isEmpty : kind !== 'missing'
  const isWritable = mounts.some(one => !one.isReadOnly)
  return { path, label, isOfHost, kind, hasFiles, isWritable, choice, mounts }
}

/** `relative` is empty for the project's own directory. */
function labelOf(relative: string): string {
  if (relative === '') return '.'
  return /^\.\.(?:\/|$)/.test(relative) ? relative : `./${relative}`
}

export function fixOf({ label }: Source, choice: Choice): string {
  return `the top-level "x-fnd: {mounts: {${label}: ${choice}}}"`
}

export function refuse({ label, mounts }: Source, reason: string): undefined {
  for (const { item } of mounts) item.refuse(`mounts ${label}, ${reason}`)
}

export function copyCommand({ name, reading }: Stack, { path, mounts }: Source): string {
  const { service, target } = mounts.find(one => !one.isReadOnly) ?? mounts[0]
  return `fnd volumes cp ${shellWord(reading.shown(path))} ${name}/${service}:${shellWord(target)}`
}
