/** Decides whether a directory is deployed by building its Dockerfile, and with which flags. */

import { resolve } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { nameIn } from '../../../bundler/any-case.ts'
import { procfileOf } from '../../../bundler/procfile.ts'
import { factsOf } from '../../../bundler/service/facts.ts'
import { asksForFunction, decideMode, type ModeOptions } from '../../../bundler/service/mode.ts'
import { statOf } from '../../../bundler/trace/references.ts'
import { ownImageDomain } from '../../../model/images/stored-image.ts'
import type { Existing } from '../../objects.ts'
import type { LastBuild, StoredBuild } from './inputs.ts'

export interface DockerfileOptions extends ModeOptions {
  /** A file relative to the directory; true means `Dockerfile`. */
  readonly dockerfile?: string | true | undefined
  readonly build?: boolean
}

/** Records the flags of the last build, unless they were the defaults. */
const lastBuildKey = 'fnd-deploy/dockerfile'
const defaultFile = 'Dockerfile'

/** `sent` is the config of the deploy itself. */
export function storedBuildOf({ app, fn }: Existing, sent?: StoredBuild['config']): StoredBuild {
  const config = { ...app?.config, ...fn?.config, ...sent }
  if (!fn?.image.startsWith(`${ownImageDomain}/`)) return { config, last: undefined }
  const { file = defaultFile, target } = Object(fn.annotations?.[lastBuildKey])
  return { config, last: { file: String(file), target } }
}

/** The annotation from which the next deploy learns of this build. `''` removes it. */
export function lastBuildAnnotation({
  file = defaultFile,
  target,
}: {
  readonly file: string | undefined
  readonly target: string | undefined
}): Record<string, unknown> {
  const isDefault = file === defaultFile && target === undefined
  return { [lastBuildKey]: isDefault ? '' : { file, ...(target !== undefined && { target }) } }
}

export interface DockerfileChoice {
  readonly findLast: () => Promise<LastBuild | undefined>
  /** Called if the user may expect the Dockerfile to be built, and it is not. */
  readonly onUnused: () => void
}

/** Returns the file to build. A forgotten flag must not replace a built image with its sources. */
export async function chooseDockerfile(
  dir: string,
  options: DockerfileOptions,
  { findLast, onUnused }: DockerfileChoice,
): Promise<string | undefined> {
  const { dockerfile, start, mode, build } = options
  const isDir = statOf(dir)?.isDirectory() === true
  const exists = (name: string): boolean => isDir && statOf(resolve(dir, name))?.isFile() === true
  if (dockerfile !== undefined) {
    const name = dockerfile === true ? nameIn(dir, defaultFile) : dockerfile
    if (exists(name)) return name
    throw new CliError('usage', `${dir} is not a directory with the file ${name}`, {
      hint: 'name the directory first, and the Dockerfile relative to it',
    })
  }
  if (!isDir || start !== undefined || mode === 'static' || asksForFunction(options))
    return undefined
  const last = await findLast()
  const file = [last?.file, nameIn(dir, defaultFile)].find(
    name => name !== undefined && exists(name),
  )
  if (file === undefined || (last !== undefined && mode === undefined)) return file
  if (!build && !runsWithoutImage(dir, options)) return file
  onUnused()
  return undefined
}

function runsWithoutImage(dir: string, options: ModeOptions): boolean {
  const facts = factsOf(dir, options)
  try {
    return decideMode(options, facts).kind !== 'function' || facts.entry !== undefined
  } catch (error) {
    // The directory has no start command, or its framework has not been built.
    if (error instanceof CliError) return false
    throw error
  }
}

/** The name replaces none of the user's tags, and no registry can have it. */
export function builtImageName(app: string, fn: string): string {
  const part = (name: string) =>
    name
      .toLowerCase()
      .match(/[a-z0-9]+/g)
      ?.join('-') ?? 'unnamed'
  return `${ownImageDomain}/${part(app)}/${part(fn)}:latest`
}

/** The commands that run in the image; undefined without a Procfile beside the Dockerfile. */
export function procfileCommandsOf(dir: string): Record<string, string> | undefined {
  const commands = procfileOf(dir)
  return Object.keys(commands).length === 0 ? undefined : commands
}
