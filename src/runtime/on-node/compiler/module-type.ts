import { existsSync, readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'

/** Whether its extension or the nearest package.json makes the file an ES module. */
export function isDeclaredEsm(file: string): boolean {
  if (/\.[cm][jt]s$/.test(file)) return /\.m[jt]s$/.test(file)
  for (let dir = dirname(file); dir !== dirname(dir); dir = dirname(dir)) {
    if (basename(dir) === 'node_modules') break
    const manifest = join(dir, 'package.json')
    if (existsSync(manifest)) return typeIn(readFileSync(manifest, 'utf8')) === 'module'
  }
  return false
}

/** A file that is not valid JSON is reported by whoever needs more of it. */
function typeIn(text: string): unknown {
  try {
    return JSON.parse(text.replace(/^\ufeff/, ''))?.type
  } catch {
    return undefined
  }
}
