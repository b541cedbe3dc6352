/** Checks, before a deploy changes anything, that its name and path are available. */

import { existsSync, realpathSync } from 'node:fs'
import { basename, dirname, isAbsolute, join, resolve } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import type { BundleContent } from '../../../bundler/bundle.ts'
import { relativePath } from '../../../bundler/platform.ts'
import { methodsSetting } from '../../../model/routing/methods.ts'
import { sourceKey } from '../../../model/settings/settings.ts'
import type { FndClient } from '../../client.ts'
import { type Existing, listTriggers } from '../../objects.ts'
import type { DeployOptions } from '../types.ts'

export const digestKey = 'fnd.io/digest'

/**
 * Identifies a file by its path in its repository or package, which is the same in every clone.
 * Uses the path from the working directory if that is longer, and the base name as a last resort.
 */
export function sourceOf(path: string): string {
  const full = resolve(path)
  const top = dirWith('.git', full) ?? dirWith('package.json', full) ?? '.'
  const paths = [top, '.']
    .map(dir => relativePath(dir, full))
    .filter(one => !one.startsWith('..') && !isAbsolute(one))
  return paths.sort((a, b) => b.length - a.length)[0] || basename(full)
}

function dirWith(name: string, path: string): string | undefined {
  if (existsSync(join(path, name))) return path
  return path === dirname(path) ? undefined : dirWith(name, dirname(path))
}

/**
 * Returns the source path to record. Throws `CliError` on a conflict with another function. With
 * `--name`, a function from another file may be replaced.
 */
export async function checkConflicts(
  client: FndClient,
  { app, fn }: Existing,
  given: string,
  flags: DeployOptions,
): Promise<string> {
  if (app === undefined) return given
  const recorded = flags.name === undefined && fn?.annotations?.[sourceKey]
  const before = typeof recorded === 'string' ? recorded : given
  if (fn !== undefined && !isSameFile(before, given)) {
    const message = `${app.name}/${fn.name} was deployed from ${before}, not ${given}`
    throw new CliError('failed', message, {
      hint: `to keep both, pass --name <other name>; to replace it: --name ${shellWord(fn.name)}`,
    })
  }
  // The longer path is more specific.
  const file = given.length > before.length ? given : before
  if (!flags.trigger || flags.path === undefined) return file
  const source = addressOf(flags.path.replace(/^\/*/, '/'))
  const triggers = await listTriggers(client, app.id)
  // The server checks conflicts with triggers that are limited to some methods.
  const isTaken = triggers
    .filter(one => one.annotations?.[methodsSetting] === undefined)
    .some(one => addressOf(one.source) === source && one.fn_id !== fn?.id)
  if (isTaken) throw pathConflictError(app.name)
  return file
}

/** A typo in the start command must not drop a service's workers, or publish files it left out. */
export async function checkStaysService(
  client: FndClient,
  { fn }: Existing,
  { modeReason, manifest }: BundleContent,
): Promise<void> {
  if (fn === undefined || modeReason === undefined) return
  const described = await client.request('GET /fnd/v1/fns/:fn_id', { fn_id: fn.id })
  if (!('is_service' in described && described.is_service)) return
  const [kind, mode] =
    manifest.kind === 'static' ? ['static site', 'static'] : ['function', 'function']
  const message = `${fn.name} is a web service, and would become a ${kind}: ${modeReason}`
  throw new CliError('failed', message, {
    hint: `correct the start command or pass --build; to deploy a ${kind}, pass --mode ${mode}`,
  })
}

/** `/api` and `/api/*` count as the same address. */
function addressOf(source: string): string {
  return source.replace(/\/\*$/, '')
}

export function pathConflictError(app: string, cause?: unknown): CliError {
  return new CliError('failed', `another trigger of app ${app} already uses this path`, {
    hint: 'choose another with --path, or none with --no-trigger',
    code: 'trigger-source-exists',
    cause,
  })
}

/** The same file has a longer relative path when it is deployed from a parent directory. */
function isSameFile(one: string, other: string): boolean {
  if (existsSync(one) && existsSync(other)) return realpathSync(one) === realpathSync(other)
  return one === other || one.endsWith(`/${other}`) || other.endsWith(`/${one}`)
}
