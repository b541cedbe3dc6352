/** Builds the images of a project's functions. */

import { existsSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { nameIn } from '../../bundler/any-case.ts'
import {
  type BuildInputs,
  buildInputsOf,
  type ImageBuild,
  parseBuildSecret,
  type StoredBuild,
} from '../deploy/build/inputs.ts'
import { buildForServer, pushBuild, requireTool } from '../deploy/build/local-docker.ts'
import { hashSources } from '../deploy/build/source-hash.ts'
import type { DeployOptions } from '../deploy/types.ts'
import type { Session } from '../session.ts'
import { dockerfileOf } from './dockerfile.ts'
import { isFuncFile, isProjectFile } from './find.ts'
import type { ProjectFn } from './load.ts'
import { mapTexts } from './request.ts'
import { expandVariables, type Variables } from './variables.ts'

export function imageNameOf({ name, fields }: ProjectFn, registry: string | undefined): string {
  const own = (fields.name || name).toLowerCase()
  const prefix = registry && !own.includes('/') ? registry.replace(/\/*$/, '/') : ''
  return `${prefix}${own}:${fields.version || 'latest'}`
}

function dockerfileNameOf({ dir, fields }: ProjectFn): string {
  return fields.dockerfile ?? nameIn(dir, 'Dockerfile')
}

function recipeOf(fn: ProjectFn): string | undefined {
  if (fn.build !== undefined) return fn.build.recipe
  const has = (name: string) => existsSync(join(fn.dir, name))
  return fn.fields.dockerfile !== undefined || has(dockerfileNameOf(fn))
    ? undefined
    : dockerfileOf(fn, has)
}

/** Flags take precedence over fields. */
export function projectBuildInputs(
  { file, fields }: ProjectFn,
  options: DeployOptions,
  env: Variables,
): BuildInputs {
  const variables = { ...env, ...options.envFile?.values }
  const args = mapTexts(fields.build_args, text => expandVariables(file, text, variables))
  const flags = buildInputsOf(options, env)
  const secrets = (fields.build_secrets ?? [])
    .map(text => parseBuildSecret(text, dirname(file)))
    .filter(({ id }) => !flags.secrets.some(one => one.id === id))
  return {
    args: { ...args, ...flags.args },
    target: (flags.target ?? fields.target) || undefined,
    secrets: [...flags.secrets, ...secrets],
    usesCache: flags.usesCache,
  }
}

/**
 * The project's files are compared by their effect. Elsewhere, and in a Compose project, a file of
 * such a name is a source, as `config/app.yaml` is.
 */
export function sourceHashOf(fn: ProjectFn, inputs: BuildInputs): Promise<string> {
  const { dir, fields } = fn
  const isOfProject = (path: string): boolean =>
    fn.build === undefined &&
    isProjectFile(path) &&
    (isFuncFile(path) || resolve(dir, path, '..') === resolve(fn.file, '..'))
  const file = dockerfileNameOf(fn)
  const hasCommands = fields.build !== undefined
  return hashSources({ ...inputs, dir, file, hasCommands }, recipeOf(fn), isOfProject)
}

/** Returns what `buildForServer` does. */
export async function buildImage(
  session: Session,
  fn: ProjectFn,
  { isPushed, ...build }: Omit<ImageBuild, 'dir' | 'file'> & { readonly isPushed: boolean },
  stored: StoredBuild,
): Promise<string> {
  requireTool()
  const recipe = recipeOf(fn)
  const scratch = await mkdtemp(join(tmpdir(), 'fnd-build-'))
  try {
    const file = recipe === undefined ? dockerfileNameOf(fn) : join(scratch, 'Dockerfile')
    if (recipe !== undefined) await writeFile(file, recipe)
    const ownName = await buildForServer(session, { ...build, dir: fn.dir, file }, stored)
    return isPushed ? await pushBuild(ownName, build.image, scratch) : ownName
  } finally {
    await rm(scratch, { recursive: true })
  }
}
