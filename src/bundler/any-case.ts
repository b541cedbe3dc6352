/** Finds a project's files in any letter case, which macOS and Windows do not distinguish. */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { CliError } from '../base/cli-error.ts'

/** The files in `dir` that are among `names` in any case, as they are spelled there. */
export function spellingsIn(dir: string, names: readonly string[]): string[] {
  let all: string[]
  try {
    all = readdirSync(dir).sort()
  } catch {
    // The files of a directory that cannot be listed may still be readable.
    all = [...names]
  }
  return names
    .flatMap(name => all.filter(one => one.toLowerCase() === name.toLowerCase()))
    .filter(one => existsSync(join(dir, one)) && statSync(join(dir, one)).isFile())
}

/** Like `spellingsIn`, but refuses two files whose names differ only in case. */
export function namesIn(dir: string, names: readonly string[]): string[] {
  const found = spellingsIn(dir, names)
  for (const same of Map.groupBy(found, one => one.toLowerCase()).values()) {
    if (same.length === 1) continue
    const paths = same.map(one => join(dir, one)).join(' and ')
    throw new CliError('usage', `${paths} differ only in letter case, so either could be meant`, {
      hint: 'remove or rename one of them',
    })
  }
  return found
}

/** How `name` is spelled in `dir`. If there is no such file, it is returned as it is. */
export function nameIn(dir: string, name: string): string {
  return namesIn(dir, [name])[0] ?? name
}
