/** Hashes what a build reads, so that a change is found without comparing images. */

import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { hashBuildContext } from '../../../bundler/build-context.ts'
import type { ImageBuild } from './inputs.ts'
import { findLocalImage } from './local-docker.ts'
import { recipeInputsOf } from './recipe-inputs.ts'

interface Sources extends Pick<ImageBuild, 'dir' | 'file' | 'args' | 'target'> {
  /** Whether commands run before the build. They may make what it copies from any other file. */
  readonly hasCommands?: boolean
}

/** The hash is stored, so it must not cover secrets. `recipe` replaces the Dockerfile's text. */
export async function hashSources(
  { dir, file, args, target, hasCommands }: Sources,
  recipe: string = readFileSync(resolve(dir, file), 'utf8'),
  isLeftOut: (path: string) => boolean = () => false,
): Promise<string> {
  const { images, paths } = recipeInputsOf(recipe, args)
  const bases = await Promise.all(images.map(findLocalImage))
  // A base that was built here may hold the app's code, unlike an update from a registry.
  const built = bases.flatMap(base => (base?.isLocalBuild ? base.contentHash : []))
  const sources = hasCommands || bases.some(base => base?.hasBuildTriggers) ? undefined : paths
  const context = await hashBuildContext(dir, file, isLeftOut, sources)
  const pairs = Object.entries(args)
    .map(pair => pair.join('='))
    .sort()
  const parts = [[recipe, context, pairs, target], ...(built.length > 0 ? [built] : [])]
  return parts.map(part => Bun.SHA256.hash(JSON.stringify(part), 'hex')).join('+')
}

/** A machine that only compares may lack the base images, which then count as unchanged. */
export function withStoredBases(hash: string, stored: unknown): string {
  return typeof stored === 'string' && stored.startsWith(`${hash}+`) ? stored : hash
}
