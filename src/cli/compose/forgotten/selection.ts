/** Compares the files and profiles of a deploy with those that the app remembers. Pure. */
import { dirname, join, resolve } from 'node:path'
import { shellWord } from '../../../base/shell-word.ts'
import { relativePath } from '../../../bundler/platform.ts'
import type { WireDeployRecord } from '../../../wire/versions.ts'
import type { DeployOptions } from '../../deploy/types.ts'
import type { Stack } from '../spec/stack.ts'

export interface Selection {
  /** Relative to the directory of the first file, so that all checkouts agree. */
  readonly files: string[]
  readonly profiles: string[]
}

export function selectionOf(stack: Stack, paths: readonly string[]): Selection {
  const { cwd } = stack.reading.disk
  return {
    files: paths.map(path => relativePath(stack.dir, resolve(cwd, path))),
    profiles: [...stack.profiles],
  }
}

/** `records` begin with the newest. Only a complete deploy of Compose files records its files. */
export function rememberedIn(records: readonly WireDeployRecord[]): Selection | undefined {
  const named = records.filter(({ files }) => files.length > 0)
  const last = named.find(one => one.undone_by === null) ?? named[0]
  return last && { files: [...last.files], profiles: [...last.profiles] }
}

/** Names what this deploy lacks. A profile counts only if a service is left out without it. */
export function describeMissing(stack: Stack, given: Selection, last: Selection): string[] {
  const inactive = [...(stack.root.get('services')?.entries() ?? [])]
    .filter(([name]) => !stack.services.has(name))
    .flatMap(([, service]) => service.itemsOf('profiles').map(one => one.text()))
  const isMissing = (profile: string): boolean =>
    inactive.some(one => profile === one || profile === '*')
  return [
    ...last.files.filter(file => !given.files.includes(file)).map(file => shownPath(stack, file)),
    ...last.profiles.filter(isMissing).map(profile => `the profile ${profile}`),
  ]
}

/** The arguments that deploy the selection from the current directory. */
export function argumentsOf(
  stack: Stack,
  { files, profiles }: Selection,
  { app, envFile }: Pick<DeployOptions, 'app' | 'envFile'>,
): string {
  const words = [
    ...files.map(file => shownPath(stack, file)),
    ...profiles.flatMap(profile => ['--profile', profile]),
    ...(envFile?.texts ?? []).flatMap(({ path }) => ['--env-file', path]),
    ...(app === undefined ? [] : ['--app', app]),
  ]
  return words.map(shellWord).join(' ')
}

function shownPath(stack: Stack, file: string): string {
  return join(dirname(stack.file), file)
}
