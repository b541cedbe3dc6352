/** Finds the files of projects, without parsing them. */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { namesIn } from '../../bundler/any-case.ts'
import { isDataDir, isPrivate } from '../../bundler/files.ts'
import { holdsCode } from '../../bundler/service/facts.ts'
import { readTextFile } from '../env-file.ts'

const funcFileNames = ['func.yaml', 'func.yml', 'func.json']
const appFileNames = ['app.yaml', 'app.yml']

/** The files beside a project file that are not read because of it. */
export function filesHiddenBy(path: string): string[] {
  const all = filesIn(dirname(path), isFuncFile(path) ? funcFileNames : appFileNames)
  return all.filter(one => basename(one) !== basename(path))
}

function filesIn(dir: string, names: readonly string[]): string[] {
  return namesIn(dir, names).map(name => join(dir, name))
}

export function isFuncFile(path: string): boolean {
  return funcFileNames.includes(basename(path).toLowerCase())
}

export function isProjectFile(path: string): boolean {
  return isFuncFile(path) || appFileNames.includes(basename(path).toLowerCase())
}

export function funcFileIn(dir: string): string | undefined {
  return filesIn(dir, funcFileNames)[0]
}

/** App Engine's app.yaml has a `runtime`, and is not Fn's. */
export function appFileIn(dir: string): string | undefined {
  const [path] = filesIn(dir, appFileNames)
  return path === undefined || /^runtime:/m.test(readTextFile(path)) ? undefined : path
}

/** Finds the app.yaml here, or the nearest one above in the repository if that has a `name`. */
export function appFileAbove(dir: string): string | undefined {
  const isTop = existsSync(join(dir, '.git')) || resolve(dir) === dirname(resolve(dir))
  const own = appFileIn(dir)
  if (own !== undefined || isTop) return own
  const above = appFileAbove(join(dir, '..'))
  return above !== undefined && /^name:/m.test(readTextFile(above)) ? above : undefined
}

/** The directory of the app.yaml to whose project this file or directory belongs, if any. */
export function appDirAbove(path: string): string | undefined {
  const isDirectory = statSync(path, { throwIfNoEntry: false })?.isDirectory()
  const file = appFileAbove(isDirectory ? path : dirname(path))
  return file && dirname(file)
}

/** The top of a function's project. `file` describes the function, and is in `dir`. */
export function projectDirOf({
  file,
  dir,
}: {
  readonly file: string
  readonly dir: string
}): string {
  return (isFuncFile(file) && appDirAbove(dir)) || dir
}

/** Detects a bundle that `fnd export` unpacked. */
export function isBundleDir(dir: string): boolean {
  return existsSync(join(dir, 'fnd.json'))
}

export function subdirsOf(dir: string): string[] {
  return readdirSync(dir, { withFileTypes: true })
    .filter(one => one.isDirectory() && !isPrivate(one.name) && one.name !== 'node_modules')
    .map(one => join(dir, one.name))
    .filter(one => !isDataDir(one) && !isBundleDir(one))
    .sort()
}

/** The func.yaml files in and below a directory, except those of other apps. */
export function funcFilesIn(dir: string): string[] {
  const own = funcFileIn(dir)
  const isVendored = (one: string) => own !== undefined && basename(one) === 'vendor'
  const below = subdirsOf(dir).filter(one => !isVendored(one) && appFileIn(one) === undefined)
  return [...(own === undefined ? [] : [own]), ...below.flatMap(funcFilesIn)]
}

/** Returns one directory per app under `path`; none if `path` is plain code. */
export function projectDirs(path: string): string[] {
  const stat = statSync(path, { throwIfNoEntry: false })
  if (stat === undefined) return []
  if (stat.isFile()) return isProjectFile(path) ? [dirname(path)] : []
  if (funcFileIn(path) !== undefined) return [path]
  const appFile = appFileIn(path)
  if (appFile === undefined) {
    if (hasEntry(path)) return []
    const apps = subdirsOf(path).filter(appFileIn)
    return funcFilesIn(path).length > 0 ? [path, ...apps] : apps
  }
  // Next to plain code, an app.yaml without functions is a data file of that code.
  const hasFunctions = listsCode(readTextFile(appFile)) || funcFilesIn(path).length > 0
  return hasFunctions || !hasEntry(path) ? [path] : []
}

/** The files of many other tools have `services` too, so one of its entries must name its code. */
function listsCode(text: string): boolean {
  if (/^\s*functions:/m.test(text)) return true
  const [, section = ''] = /^services:(.*(?:[\r\n]+[ #].*)*)/m.exec(text) ?? []
  const isList = /^\s*[-[]/.test(section.replace(/#.*/g, ''))
  return !isList && /[\s{,](?:code|exec|start|image|dockerfile|<<):\s/.test(section)
}

export function hasEntry(dir: string): boolean {
  try {
    return holdsCode(dir)
  } catch (error) {
    if (error instanceof CliError) return false
    throw error
  }
}
