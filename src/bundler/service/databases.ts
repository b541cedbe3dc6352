/** Finds the developer's own databases among the files of a deploy. */

import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { lenientTextOf } from '../../base/text.ts'
import { ignoreRules } from '../directory/rules.ts'
import { slashed } from '../platform.ts'
import { statOf } from '../trace/references.ts'

const database = /\.(?:db3?|sqlite3?|s3db|duckdb|[lmr]db|nedb|realm)$|(?:^|\/)db\.json$/i
const installed = /(?:^|\/)(?:node_modules|site-packages|vendor)\//

/** `paths` are relative to `dir`. The files are deployed, because a build may have made them. */
export function ignoredDatabaseWarnings(dir: string, paths: readonly string[]): string[] {
  return paths
    .filter(path => database.test(path) && !installed.test(path) && isIgnored(resolve(dir, path)))
    .map(
      path =>
        `warning: ${path} is deployed although git ignores it; if it is your own data, list it in .fndignore`,
    )
}

/** The nearest `.gitignore` that mentions the file decides. */
function isIgnored(file: string): boolean {
  for (let dir = dirname(file); ; dir = dirname(dir)) {
    const rules = join(dir, '.gitignore')
    const text = statOf(rules)?.isFile() ? lenientTextOf(readFileSync(rules)) : ''
    const { ignored, unignored } = ignoreRules(text).test(slashed(relative(dir, file)))
    if (ignored || unignored || existsSync(join(dir, '.git')) || dir === dirname(dir))
      return ignored
  }
}
