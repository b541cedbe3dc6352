/** Says that a deploy does not follow pm2's configuration, and what replaces it. */
import { readdirSync, readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { ignoreCodes } from '../base/errors.ts'
import type { Mode, ProjectFacts } from './service/mode.ts'

const configName = /^(?:ecosystem|(?:[\w-]+\.)?pm2)(?:[.-][\w.-]+)?\.(?:[cm]?js|json5?|ya?ml)$/
const advice =
  'put its scripts into a Procfile, its env into --config, and use --min-instances and --memory ' +
  'for instances and max_memory_restart'

/** `facts` is undefined if `path` is a file. Undefined if there is nothing to say. */
export function unreadPm2Text(path: string, mode: Mode, facts?: ProjectFacts): string | undefined {
  if (mode.kind === 'service' && runsPm2(mode.start, facts)) return undefined
  const dir = facts === undefined ? dirname(path) : path
  // The deploy does not need these files, so it may not have the permission to read them.
  const names = (ignoreCodes(['EACCES'], () => readdirSync(dir)) ?? [])
    .filter(name => configName.test(name))
    .filter(name => facts !== undefined || mentions(join(dir, name), basename(path)))
  if (names.length === 0) return undefined
  return `fnd does not read pm2's ${names.sort().join(' and ')}; ${advice}`
}

function runsPm2(start = '', facts: ProjectFacts | undefined): boolean {
  const commands = [start, ...Object.values(facts?.processes ?? {})].join('\n')
  const script = /\b(?:p?npm|yarn|bun) (?:run )?start\b/.test(commands) ? facts?.script : ''
  return /\bpm2(?:-\w+)?(?:@\S+)?\s/.test(`${commands}\n${script}`)
}

function mentions(file: string, text: string): boolean {
  const codes = ['EACCES', 'EISDIR', 'ENOENT']
  return ignoreCodes(codes, () => readFileSync(file, 'utf8'))?.includes(text) === true
}
