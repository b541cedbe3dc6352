/** Finds the packages in which a package manager runs a script. */

import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, posix, resolve, sep } from 'node:path'
import { lenientTextOf } from '../text.ts'
import { Refusal, type Request } from './arguments.ts'

export interface Package {
  readonly dir: string
  readonly json: Readonly<Record<string, unknown>>
}

/** The command was started in `cwd`. Throws `Refusal`. */
export function selectedPackages({ tool, options }: Request, own: Package, cwd: string): Package[] {
  const [root = own, ...members] = workspacesOf(own)
  const all = [root, ...members]
  const matches = (one: Package, selector: string): boolean => {
    // pnpm's `name...` adds the dependencies.
    if (selector.endsWith('...')) {
      const base = all.filter(other => matches(other, selector.replace(/\^?\.{3}$/, '')))
      const found = new Set(base)
      for (const from of found) for (const to of all) if (dependsOn(from, to)) found.add(to)
      return found.has(one) && !(selector.endsWith('^...') && base.includes(one))
    }
    const name = String(one.json.name)
    const names = tool === 'pnpm' ? [name, name.replace(/^@.*\//, '')] : [name]
    // A path that was written for the root also works in the directory of a service.
    const bases = [
      resolve(cwd, options.dir?.at(-1) ?? '.'),
      ...(/\w/.test(selector) ? [root.dir] : []),
    ]
    const isInPath = bases.some(base => {
      const path = slashed(resolve(base, selector.replace(/^\{([^,]*)\}$/, '$1')))
      return new Bun.Glob(tool === 'npm' ? `${path}{,/*}` : path).match(slashed(one.dir))
    })
    const isNamed = selector === '*' || names.some(text => new Bun.Glob(selector).match(text))
    return isNamed || isInPath
  }
  const filters = options.filter ?? []
  const wanted = filters.filter(one => !one.startsWith('!'))
  const unwanted = filters.filter(one => one.startsWith('!')).map(one => one.slice(1))
  const found = wanted.flatMap(selector => {
    const some = all.filter(one => matches(one, selector))
    if (some.length === 0) throw new Refusal(`there is no workspace ${selector}`)
    return some.length > 1 ? some.filter(one => one !== root) : some
  })
  const others = wanted.length === 0 && (options.all ?? options.filter) ? members : found
  // Yarn leaves out the script that is running.
  const isRunning = tool === 'yarn' && own.dir === root.dir
  const hasRoot = options.root ?? (options.withRoot && !isRunning)
  return [...new Set([...(hasRoot ? [root] : []), ...others])].filter(
    one => ![...unwanted, ...(options.exclude ?? [])].some(selector => matches(one, selector)),
  )
}

/** The root, and then its workspaces. If none are declared, every package below it is one. */
function workspacesOf(own: Package): Package[] {
  const root = upFrom(own.dir).find(patternsAt) ?? own.dir
  return packagesBelow(root, patternsAt(root) ?? ['*', '*/*', '*/*/*'])
}

/** The root, and then the workspaces that it declares. Throws `Refusal`. */
export function declaredWorkspaceAt(root: string): Package[] {
  return packagesBelow(root, patternsAt(root) ?? [])
}

function patternsAt(dir: string): string[] | undefined {
  const file = join(dir, 'pnpm-workspace.yaml')
  const declared = existsSync(file)
    ? parseFile(file, Bun.YAML.parse)
    : packageAt(dir)?.json.workspaces
  const patterns: unknown = Array.isArray(declared) ? declared : Object(declared).packages
  return Array.isArray(patterns) ? patterns.map(String) : undefined
}

function packagesBelow(root: string, patterns: readonly string[]): Package[] {
  const scan = (pattern: string) =>
    [
      ...new Bun.Glob(posix.join(pattern, 'package.json')).scanSync({ cwd: root, absolute: true }),
    ].sort()
  const left = patterns.filter(one => one.startsWith('!')).flatMap(one => scan(one.slice(1)))
  const files = patterns.filter(one => !one.startsWith('!')).flatMap(scan)
  const dirs = files
    .filter(file => !left.includes(file) && !slashed(file).includes('/node_modules/', root.length))
    .map(dirname)
  return [...new Set([root, ...dirs])].map(dir => packageAt(dir) ?? { dir, json: {} })
}

/** Groups that can run at the same time, each after the packages that it depends on. */
export function inOrder(packages: Package[]): Package[][] {
  const first = packages.filter(one => !packages.some(other => dependsOn(one, other)))
  if (first.length === 0) return [packages]
  return [first, ...inOrder(packages.filter(one => !first.includes(one)))]
}

export function dependsOn({ json }: Package, other: Package): boolean {
  const name = String(other.json.name)
  const fields = ['dependencies', 'devDependencies', 'optionalDependencies', 'peerDependencies']
  return fields
    .flatMap(field => Object.entries(Object(json[field])))
    .some(([key, version]) => key === name || String(version).startsWith(`workspace:${name}@`))
}

export function packageAt(dir: string): Package | undefined {
  const file = `${dir}/package.json`
  return existsSync(file) ? { dir, json: Object(parseFile(file, JSON.parse)) } : undefined
}

function parseFile(file: string, parse: (text: string) => unknown): unknown {
  try {
    return parse(lenientTextOf(readFileSync(file)))
  } catch (cause) {
    throw new Refusal(`cannot read ${file}: ${(cause as Error).message}`, 1)
  }
}

/** Patterns have slashes, also in a deploy from Windows. */
function slashed(path: string): string {
  return path.replaceAll(sep, '/')
}

export function upFrom(dir: string): string[] {
  return dir === dirname(dir) ? [dir] : [dir, ...upFrom(dirname(dir))]
}
