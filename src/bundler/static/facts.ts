/** Tells a site from a project that happens to have an `index.html`. */
import { readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { manifestOf } from '../trace/package-json.ts'
import { statOf } from '../trace/references.ts'

const serverFiles = /\.(?:php|py|rb|ru|go|jar|csproj)$|^(?:Cargo\.toml|pom\.xml)$/

export function hasPage(dir: string): boolean {
  return statOf(join(dir, 'index.html'))?.isFile() === true
}

/** Whether the directory has a page, and nothing suggests source that must not be published. */
export function isPlainSite(dir: string): boolean {
  if (!hasPage(dir) || readdirSync(dir).some(name => serverFiles.test(name))) return false
  const { scripts, dependencies } = manifestOf(dir)
  return Object(scripts).build === undefined && Object.keys(dependencies ?? {}).length === 0
}

/** Whether the directory's page loads this file as a script. */
export function isLoadedByPage(dir: string, file: string): boolean {
  const page = hasPage(dir) ? readFileSync(join(dir, 'index.html'), 'utf8') : ''
  const sources = page.matchAll(/<script\b[^>]*\bsrc=["']?([^"'\s>?#]+)/gi)
  return sources.some(([, source = '']) => resolve(join(dir, source)) === file)
}
