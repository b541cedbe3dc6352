/** Builds images with the `docker` command, which knows the user's builder and logins. */

import { existsSync, readFileSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { filesIn } from '../../bundler/files.ts'
import { relativePath } from '../../bundler/platform.ts'
import { dockerfileOf } from './dockerfile.ts'
import { isProjectFile } from './find.ts'
import type { ProjectFn } from './load.ts'
import { runTool } from './run-tool.ts'

export function imageNameOf({ name, fields }: ProjectFn, registry: string | undefined): string {
  const own = (fields.name || name).toLowerCase()
  const prefix = registry && !own.includes('/') ? registry.replace(/\/*$/, '/') : ''
  return `${prefix}${own}:${fields.version || 'latest'}`
}

function recipeOf(fn: ProjectFn): string | undefined {
  const has = (name: string) => existsSync(join(fn.dir, name))
  return has('Dockerfile') ? undefined : dockerfileOf(fn, has)
}

export function sourceHashOf(fn: ProjectFn): string {
  const hasher = new Bun.CryptoHasher('sha256').update(recipeOf(fn) ?? '')
  for (const file of filesIn(fn.dir).filter(one => !isProjectFile(one))) {
    hasher.update(`\0${relativePath(fn.dir, file)}\0`).update(readFileSync(file))
  }
  return hasher.digest('hex')
}

export async function buildImage(fn: ProjectFn, image: string, isPushed: boolean): Promise<void> {
  const tool = ['docker', 'podman'].find(name => Bun.which(name) !== null)
  if (tool === undefined) {
    throw new CliError('failed', 'building its image requires docker or podman', {
      hint: 'install one, or set image: to an existing image, or code: to JavaScript or TypeScript',
    })
  }
  const recipe = recipeOf(fn)
  const scratch = await mkdtemp(join(tmpdir(), 'fnd-build-'))
  try {
    const file = recipe === undefined ? 'Dockerfile' : join(scratch, 'Dockerfile')
    if (recipe !== undefined) await writeFile(file, recipe)
    await runTool([tool, 'build', '--tag', image, '--file', file, '.'], fn.dir)
  } finally {
    await rm(scratch, { recursive: true })
  }
  if (isPushed) await runTool([tool, 'push', image], fn.dir)
}
