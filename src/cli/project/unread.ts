/** Finds protective settings in a file that a deploy of plain code does not read. */

import { readdirSync, readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { lenientTextOf } from '../../base/text.ts'
import { protectionAskedBy } from '../../model/settings/protective.ts'

const nameLikeFuncFile = /^(?:func|fnd?|function)\.(?:ya?ml|json)(?:\.txt)?$/i
const field = /^[\s{]*"?(\w+)"?:[ \t]*"?([^\s",}#]*)/gm

/** `path` is the file or directory that is deployed. */
export function unreadProtectionWarnings(path: string): string[] {
  const stat = statSync(path, { throwIfNoEntry: false })
  if (stat === undefined) return []
  const dir = stat.isDirectory() ? path : dirname(path)
  return filesLikeFuncFile(dir).flatMap(({ file, text }) => {
    const names = [...text.matchAll(field)].flatMap(
      ([, key = '', value = '']) => protectionAskedBy(key, value, 0) ?? [],
    )
    if (names.length === 0) return []
    const fix = 'only a deploy of the directory reads it, under the name func.yaml'
    return `warning: ${file} sets ${names.join(', ')}, which this deploy does not apply; ${fix}`
  })
}

function filesLikeFuncFile(dir: string): { file: string; text: string }[] {
  try {
    return readdirSync(dir)
      .filter(name => nameLikeFuncFile.test(name))
      .map(name => ({ file: join(dir, name), text: lenientTextOf(readFileSync(join(dir, name))) }))
  } catch {
    // The deploy does not need these files, so it may not have the permission to read them.
    return []
  }
}
