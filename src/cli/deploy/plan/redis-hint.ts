/** Suggests `fnd redis enable` for a project that depends on a Redis client and has no URL. */

import { readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { lenientTextOf } from '../../../base/text.ts'
import { type Existing, listSecrets } from '../../objects.ts'
import type { Session } from '../../session.ts'

type Config = Readonly<Record<string, string>> | null | undefined

const npmClient = /(^|[/.-])(io)?redis(-|$)|^(@redis\/client|iovalkey|bull|bullmq|bee-queue)$/
const otherClients: Readonly<Record<string, RegExp>> = {
  'requirements.txt': /^((?:django[-_])?redis|valkey|rq)\b/im,
  'pyproject.toml': /["'\n]((?:django[-_])?redis|valkey|rq)\b/i,
  'composer.json': /"(predis\/predis|ext-redis)"/,
  Gemfile: /^\s*gem ["'](redis|sidekiq)["']/m,
}

function textOf(path: string): string {
  return statSync(path, { throwIfNoEntry: false })?.isFile()
    ? lenientTextOf(readFileSync(path))
    : ''
}

function findClient(dir: string): string | undefined {
  const block = /"dependencies"\s*:\s*\{([^}]*)/.exec(textOf(join(dir, 'package.json')))?.[1]
  const names = block?.match(/(?<=")[^"]+(?="\s*:)/g) ?? []
  const others = Object.entries(otherClients).flatMap(
    ([file, pattern]) => pattern.exec(textOf(join(dir, file)))?.[1] ?? [],
  )
  // Upstash's client speaks HTTP.
  return names.find(name => npmClient.test(name) && !/^@upstash\/|mock/.test(name)) ?? others[0]
}

function namesRedis(config: Config): boolean {
  return Object.entries(config ?? {}).some(
    ([name, value]) => /redis_?(url|uri|host)/i.test(name) || /^rediss?:/.test(value),
  )
}

/**
 * Runs before the trial start, which may fail for want of Redis. `config` is the deploy's own, and
 * `file` its app.yaml.
 */
export async function hintAtRedis(
  { client, terminal }: Session,
  target: {
    readonly app: string
    readonly name: string
    readonly config?: Config
    readonly file?: string | undefined
  },
  { app, fn }: Existing,
  path: string,
): Promise<void> {
  const isFile = statSync(path, { throwIfNoEntry: false })?.isFile() === true
  const library = findClient(isFile ? dirname(path) : path)
  if (library === undefined || namesRedis(target.config)) return
  // A file may be one of many functions that share a package.json.
  if (isFile && !textOf(path).includes(library)) return
  if (app !== undefined) {
    const response = await client.open('GET /fnd/v1/apps/:app_id/redis', { app_id: app.id })
    if (!response.ok || (await response.json()).enabled) return
    if (namesRedis(app.config) || namesRedis(fn?.config)) return
    for (const owner of [{ app_id: app.id }, ...(fn ? [{ fn_id: fn.id }] : [])]) {
      const items = await listSecrets(client, owner)
      if (items.some(({ name }) => namesRedis({ [name]: '' }))) return
    }
  }
  const create = app === undefined ? `fnd apps create ${target.app} && ` : ''
  const advice =
    target.file === undefined
      ? `run:\n  ${create}fnd redis enable ${target.app}`
      : `write redis: true in ${target.file}`
  terminal.note(
    `${target.name} depends on ${library}, but has no REDIS_URL. To use fnd's own Redis, ${advice}`,
  )
}
