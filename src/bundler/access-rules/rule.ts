/** What the searches for another platform's access rules have in common. */
import { readdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { homeFrom } from '../../config/client/user-dirs.ts'
import type { DroppedRule } from '../../model/manifests/dropped-rule.ts'
import { statOf } from '../trace/references.ts'

/** The files that visitors could request. */
export interface Served {
  /** Absolute. */
  readonly dir: string
  /** Each begins with a slash. */
  readonly paths: readonly string[]
}

/**
 * The directory and those above it, up to that of its package or repository. The files of a shared
 * directory, such as the home directory, belong to other projects.
 */
export function dirsAbove(dir: string): string[] {
  const isTop = ['package.json', '.git'].some(name => statOf(join(dir, name)) !== undefined)
  const parent = dirname(dir)
  const isShared = [dirname(parent), homeFrom({}), tmpdir()].includes(parent)
  return isTop || isShared ? [dir] : [dir, ...dirsAbove(parent)]
}

/** Empty if there is no such directory. */
export function namesIn(dir: string): string[] {
  return statOf(dir)?.isDirectory() ? readdirSync(dir).sort() : []
}

export function isFile(path: string): boolean {
  return statOf(path)?.isFile() === true
}

/** The existing JavaScript and TypeScript files with this path and any extension. */
export function codeFilesAt(stem: string): string[] {
  return ['js', 'ts', 'mjs', 'mts', 'cjs', 'jsx', 'tsx'].map(one => `${stem}.${one}`).filter(isFile)
}

/**
 * Finds a path that a route such as `/admin/*` or `/admin/:rest*` may match. The platforms differ
 * in their syntax, so only the text before the first wildcard counts, and an extension at the end.
 */
export function pathMatching(route: string, paths: readonly string[]): string | undefined {
  const text = route.toLowerCase().replace(/^\^|^https?:\/\/[^/]*|\$$/g, '')
  const [, given = '', wildcard = ''] = /^([^*:([{?\\|+]*)(.*)/s.exec(text) ?? []
  const start = `/${given}`.replace(/^\/+/, '/').replace(/\.$/, '')
  const stem = start.replace(/\/$/, '')
  const end = /\*(\.\w+)$/.exec(wildcard)?.[1] ?? ''
  const pages = [stem, `${stem}.html`, `${stem}/index.html`, `${stem}/index.htm`]
  return paths.find(path => {
    const name = path.toLowerCase()
    return pages.includes(name) || (wildcard !== '' && name.startsWith(start) && name.endsWith(end))
  })
}

/** The rule of `file`, if one of its routes matches a served path. */
export function ruleFor(file: string, routes: readonly string[], { paths }: Served): DroppedRule[] {
  const path = routes
    .values()
    .map(route => pathMatching(route, paths))
    .find(Boolean)
  return path === undefined ? [] : [{ file, path }]
}
