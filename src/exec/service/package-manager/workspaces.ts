/** Finds the packages in which a package manager runs a script. */

import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { lenientTextOf } from '../../../base/text.ts'
import { Refusal, type Request } from './arguments.ts'

export interface Package {
  readonly dir: string
  readonly json: Readonly<Record<string, unknown>>
}

export function selectedPackages({ tool, options }: Request, own: Package): Package[] {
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
    const path = resolve(options.dir?.at(-1) ?? '.', selector.replace(/^\{([^,]*)\}$/, '$1'))
    const isInPath = new Bun.Glob(tool === 'npm' ? `${path}{,/*}` : path).match(one.dir)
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
  const patternsAt = (dir: string): string[] | undefined => {
    const file = join(dir, 'pnpm-workspace.yaml')
    const declared = existsSync(file)
      ? Bun.YAML.parse(lenientTextOf(readFileSync(file)))
      : packageAt(dir)?.json.workspaces
    return Array.isArray(declared) ? declared : Object(declared).packages
  }
  const root = upFrom(own.dir).find(patternsAt) ?? own.dir
  const scan = (pattern: string) =>
    [...new Bun.Glob(join(pattern, 'package.json')).scanSync({ cwd: root, absolute: true })].sort()
  const patterns = patternsAt(root) ?? ['*', '*/*', '*/*/*']
  const left = patterns.filter(one => one.startsWith('!')).flatMap(one => scan(one.slice(1)))
  const files = patterns.filter(one => !one.startsWith('!')).flatMap(scan)
  const dirs = files
    .filter(file => !left.includes(file) && !file.includes('/node_modules/', root.length))
    .map(dirname)
  return [...new Set([root, ...dirs])].map(dir => packageAt(dir) ?? { dir, json: {} })
}

/** Groups that can run at the same time, each after the packages that it depends on. */
export function inOrder(packages: Package[]): Package[][] {
  const first = packages.filter(one => !packages.some(other => dependsOn(one, other)))
  if (first.length === 0) return [packages]
  return [first, ...inOrder(packages.filter(one => !first.includes(one)))]
}

function dependsOn({ json }: Package, other: Package): boolean {
  const names = { ...Object(json.dependencies), ...Object(json.devDependencies) }
  return Object.hasOwn(names, String(other.json.name))
}

export function packageAt(dir: string): Package | undefined {
  const file = `${dir}/package.json`
  return existsSync(file) ? { dir, json: JSON.parse(lenientTextOf(readFileSync(file))) } : undefined
}

export function upFrom(dir: string): string[] {
  return dir === '/' ? [dir] : [dir, ...upFrom(dirname(dir))]
}
