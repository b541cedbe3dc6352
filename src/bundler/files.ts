/** Lists the deployable files of a directory, without dot files, lock files and server data. */
import { existsSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { lenientTextOf } from '../base/text.ts'
import { isWithin } from './platform.ts'

/** A server's data, which holds the admin token, is never part of what is deployed. */
export function isDataDir(dir: string): boolean {
  return existsSync(join(dir, 'admin.token'))
}

/** Whether the path is or lies in a data directory. One that holds `project` does not count. */
export function isInDataDir(path: string, project: string): boolean {
  if (path === dirname(path) || isWithin(project, path)) return false
  return isDataDir(path) || isInDataDir(dirname(path), project)
}

const lockFiles = ['package-lock.json', 'yarn.lock', 'pnpm-lock.yaml', 'bun.lock', 'bun.lockb']

/** A bundle holds only files, so an empty directory needs its placeholder. */
const allowedDotNames = ['.', '..', '.well-known', '.gitkeep', '.keep']

/** Whether this is a dot file, which may hold secrets or tool state. */
export function isPrivate(name: string): boolean {
  return name.startsWith('.') && !allowedDotNames.includes(name)
}

/** Plain files below a directory, absolute and sorted, at most `max`. Links are followed. */
export function filesIn(dir: string, max = Number.POSITIVE_INFINITY): readonly string[] {
  const files: string[] = []
  const seen = new Set<string>()
  const visit = (at: string): void => {
    const real = realpathSync(at)
    if (seen.has(real)) return
    seen.add(real)
    for (const name of readdirSync(at).sort()) {
      if (files.length >= max) return
      const path = join(at, name)
      if (isPrivate(name) || name === 'node_modules' || lockFiles.includes(name)) continue
      const stat = statSync(path, { throwIfNoEntry: false })
      if (stat?.isFile()) files.push(path)
      else if (stat?.isDirectory() && !isDataDir(path)) visit(path)
    }
  }
  visit(dir)
  return files
}

/** The text of another tool's file. Empty if there is no such file. */
export function textAt(path: string): string {
  return existsSync(path) && statSync(path).isFile() ? lenientTextOf(readFileSync(path)) : ''
}
