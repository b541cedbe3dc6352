/** Reads a directory's Procfile. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { nameIn } from './any-case.ts'
import { decodeText } from './trace/source.ts'

/** `type` is undefined for a line that cannot be parsed. Blank lines and comments are left out. */
function linesOf(dir: string) {
  const path = join(dir, nameIn(dir, 'Procfile'))
  const text = existsSync(path) ? decodeText(path, readFileSync(path)) : ''
  return text.split(/\r\n?|\n/).flatMap((line, at) => {
    const [, type, command = ''] = /^\s*([\w-]+)\s*:\s*(.*\S)/.exec(line) ?? []
    return /^\s*(?:#|$)/.test(line) ? [] : { type, command, where: `${path}:${at + 1}` }
  })
}

/** The commands by process type. */
export function procfileOf(dir: string): Record<string, string> {
  return Object.fromEntries(
    linesOf(dir).flatMap(({ type, command }) => (type ? [[type, command]] : [])),
  )
}

export function procfileErrorOf(dir: string): string | undefined {
  const seen = new Set<string>()
  for (const { type, where } of linesOf(dir)) {
    if (type === undefined) return `${where}: write "type: command", or start a comment with #`
    if (seen.has(type)) return `${where}: the type ${type} appears twice; remove one line`
    const lower = type.toLowerCase()
    if (lower !== type && (lower === 'web' || lower === 'release')) {
      return `${where}: ${type} would run as a worker; write ${lower}`
    }
    seen.add(type)
  }
  return undefined
}
