/** Reads the project file of a Cloudflare Worker. */

import { existsSync, readFileSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { CliError } from '../base/cli-error.ts'
import { withLineFeeds } from '../base/text.ts'
import { decodeText } from './trace/source.ts'

export interface Wrangler {
  /** The Worker's module, absolute. */
  readonly file: string
  readonly env: Readonly<Record<string, string>>
  /** The name of the project file. */
  readonly configName: string
  readonly crons: readonly string[]
  /** The settings that need Cloudflare's services. */
  readonly unsupported: readonly string[]
}

export function wranglerOf(dir: string): Wrangler | undefined {
  const path = ['json', 'jsonc', 'toml']
    .map(extension => resolve(dir, `wrangler.${extension}`))
    .find(existsSync)
  if (path === undefined) return undefined
  const { main, vars, triggers, env: _stages, ...rest } = parseConfig(path)
  if (typeof main !== 'string') return undefined
  const textOf = (value: unknown) => (typeof value === 'string' ? value : JSON.stringify(value))
  const service = /"(?:bindings?|consumers|directory)":/
  return {
    file: resolve(dir, main),
    env: Object.fromEntries(Object.entries(vars ?? {}).map(([name, one]) => [name, textOf(one)])),
    configName: basename(path),
    crons: [Object(triggers).crons ?? []].flat().map(textOf),
    unsupported: Object.keys(rest).filter(name => service.test(textOf(rest[name]))),
  }
}

/** Reads TOML, or JSON with comments. */
export function parseConfig(path: string): Record<string, unknown> {
  const text = withLineFeeds(decodeText(path, readFileSync(path)))
  try {
    return Object((path.endsWith('.toml') ? Bun.TOML : Bun.JSONC).parse(text))
  } catch (cause) {
    throw new CliError('usage', `cannot parse ${path}: ${(cause as Error).message}`, { cause })
  }
}
