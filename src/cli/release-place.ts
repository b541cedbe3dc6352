/** Whether a deploy may have the name and the address that it wants, before it changes anything. */
import { existsSync, realpathSync } from 'node:fs'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { methodsSetting } from '../store/state/methods.ts'
import type { FndClient } from './client.ts'
import { CliError } from './failure.ts'
import { findApp, findFn, listTriggers } from './objects.ts'

/** The annotation that says from which file a function was deployed. */
export const sourceKey = 'fnd-deploy/source'

export const digestKey = 'fnd.io/digest'

export function annotationsOf(fields: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return { ...(fields.annotations as Record<string, unknown> | undefined) }
}

/**
 * A file's path in its repository or package, which is the same from every directory and in every
 * clone, or below the working directory where that is longer; else its name.
 */
export function sourceOf(path: string): string {
  const full = resolve(path)
  const top = dirWith('.git', full) ?? dirWith('package.json', full) ?? '.'
  const paths = [top, '.'].map(dir => relative(dir, full)).filter(one => !one.startsWith('..'))
  return paths.sort((a, b) => b.length - a.length)[0] || basename(full)
}

function dirWith(name: string, path: string): string | undefined {
  if (existsSync(join(path, name))) return path
  return path === dirname(path) ? undefined : dirWith(name, dirname(path))
}

export interface WantedPlace {
  readonly app: string
  readonly name: string
  /** Absent where somebody gave the name, and so knows which function is meant. */
  readonly source?: string
  readonly path?: string
  readonly trigger: boolean
}

/** The file as it is to be remembered. Throws `CliError` where another function is in the way. */
export async function checkPlace(
  client: FndClient,
  wanted: WantedPlace,
): Promise<string | undefined> {
  const app = await findApp(client, wanted.app)
  if (app === undefined) return wanted.source
  const fn = await findFn(client, app.id, wanted.name)
  const before = fn?.annotations?.[sourceKey]
  if (wanted.source !== undefined && typeof before === 'string') {
    if (!isSameFile(before, wanted.source)) {
      const message = `${app.name}/${wanted.name} was deployed from ${before}, not ${wanted.source}`
      throw new CliError('failed', message, {
        hint: `another name keeps both: --name <name>; to replace it: --name ${wanted.name}`,
      })
    }
  }
  // The longer path tells more.
  const known = [before, wanted.source].filter(one => typeof one === 'string')
  const file = wanted.source && known.sort((a, b) => b.length - a.length)[0]
  if (!wanted.trigger || wanted.path === undefined) return file
  const source = addressOf(`/${wanted.path.replace(/^\/+/, '')}`)
  const triggers = await listTriggers(client, app.id)
  // Whether one with methods is in the way is the server's to say.
  const isTaken = triggers
    .filter(one => one.annotations?.[methodsSetting] === undefined)
    .some(one => addressOf(one.source) === source && one.fn_id !== fn?.id)
  if (isTaken) throw taken(app.name)
  return file
}

/** `/api` and `/api/*` count as the same address. */
function addressOf(source: string): string {
  return source.replace(/\/\*$/, '')
}

export function taken(app: string, cause?: unknown): CliError {
  return new CliError('failed', `another function of app ${app} answers at this path`, {
    hint: 'choose another with --path, or none with --no-trigger',
    cause,
  })
}

/** The same file has a longer relative path when it is deployed from a parent directory. */
function isSameFile(one: string, other: string): boolean {
  if (existsSync(one) && existsSync(other)) return realpathSync(one) === realpathSync(other)
  return one === other || one.endsWith(`/${other}`) || other.endsWith(`/${one}`)
}
