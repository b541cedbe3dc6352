/** Finds the workspace of a package, and the other packages in it that a service needs. */
import { existsSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parse } from 'shell-quote'
import { CliError } from '../../base/cli-error.ts'
import {
  parseArguments,
  Refusal,
  type Request,
  scriptNameOf,
  selectsPackages,
} from '../../base/packages/arguments.ts'
import {
  declaredWorkspaceAt,
  dependsOn,
  type Package,
  selectedPackages,
} from '../../base/packages/workspaces.ts'
import { manifestOf } from '../trace/package-json.ts'

export interface Workspace {
  readonly root: Package
  readonly members: readonly Package[]
  /** The root or one of the members. */
  readonly own: Package
}

export const lockFiles = [
  'pnpm-lock.yaml',
  'yarn.lock',
  'bun.lock',
  'bun.lockb',
  'package-lock.json',
  'npm-shrinkwrap.json',
] as const

/** A package of a workspace has no lock file of its own, and is installed from the root. */
export function workspaceRootOf(dir: string): string | undefined {
  for (let at = dir; at !== dirname(at); at = dirname(at)) {
    const has = (name: string): boolean => existsSync(join(at, name))
    if (has('pnpm-workspace.yaml') || manifestOf(at).workspaces !== undefined) return at
    if (has('.git') || lockFiles.some(has)) break
  }
  return undefined
}

/** Undefined unless `dir` is the root or a member of a workspace. Throws `CliError`. */
export function workspaceOf(dir: string): Workspace | undefined {
  const real = realpathSync(dir)
  const rootDir = workspaceRootOf(real)
  if (rootDir === undefined) return undefined
  try {
    const [root, ...members] = declaredWorkspaceAt(rootDir)
    const own = [root, ...members].find(one => one?.dir === real)
    return root && own && { root, members, own }
  } catch (cause) {
    if (!(cause instanceof Refusal)) throw cause
    throw new CliError('usage', cause.message, { cause })
  }
}

/** The packages, and the members on which they depend, also indirectly. */
export function withDependencies({ members }: Workspace, packages: readonly Package[]): Package[] {
  const found = new Set(packages)
  for (const from of found) for (const to of members) if (dependsOn(from, to)) found.add(to)
  return [...found]
}

/**
 * The packages in which these shell commands run something, as `pnpm --filter db migrate` does. The
 * scripts that they call are followed too.
 */
export function packagesRunBy(workspace: Workspace, commands: readonly string[]): Package[] {
  const all = [workspace.root, ...workspace.members]
  const found = new Set<Package>()
  const seen = new Set<string>()
  const follow = (from: Package, text: string): void => {
    if (seen.has(`${from.dir}\n${text}`)) return
    seen.add(`${from.dir}\n${text}`)
    for (const request of simpleCommandsOf(text).flatMap(words => requestOf(words) ?? [])) {
      const dirs = selectedBy(request, from).map(({ dir }) => dir)
      for (const one of all.filter(({ dir }) => dirs.includes(dir))) {
        const scripts = scriptsRunBy(request, one)
        // `--workspaces` selects every app of the repository, and most lack the script.
        const isNamed = request.options.all === undefined || scriptNameOf(request) === undefined
        if (selectsPackages(request) && (scripts.length > 0 || isNamed)) found.add(one)
        for (const script of scripts) follow(one, script)
      }
    }
  }
  for (const command of commands) follow(workspace.own, command)
  return [...found]
}

/** Whether a script does nothing but run the `build` scripts of the workspace's packages. */
export function onlyBuildsPackages(own: Package, text: string, depth = 0): boolean {
  return simpleCommandsOf(text).every(words => {
    if (words.some(word => /^(?:turbo|lerna)$/.test(word))) return words.includes('build')
    const request = requestOf(words)
    if (request === undefined) return false
    if (selectsPackages(request)) return scriptNameOf(request) === 'build'
    const scripts = depth < 10 ? scriptsRunBy(request, own) : []
    return scripts.length > 0 && scripts.every(one => onlyBuildsPackages(own, one, depth + 1))
  })
}

function selectedBy(request: Request, from: Package): Package[] {
  if (!selectsPackages(request)) return [from]
  try {
    return selectedPackages(request, from, from.dir)
  } catch (error) {
    // The command itself will report a package that does not exist.
    if (error instanceof Refusal) return []
    throw error
  }
}

/** The script that the request names, with those that run before and after it. */
function scriptsRunBy(request: Request, { json }: Package): string[] {
  const name = scriptNameOf(request)
  if (name === undefined) return []
  const scripts: Record<string, unknown> = Object(json.scripts)
  return [`pre${name}`, name, `post${name}`].flatMap(one =>
    Object.hasOwn(scripts, one) ? String(scripts[one]) : [],
  )
}

function requestOf(words: readonly string[]): Request | undefined {
  const at = words.findIndex(word => /^(?:p?np[mx]|yarn)$/.test(word))
  return at < 0 ? undefined : parseArguments(words.slice(at))
}

/** Splits a shell command at its operators. */
function simpleCommandsOf(text: string): string[][] {
  const commands: string[][] = [[]]
  // The parser refuses some of the shell's substitutions, and their values are unknown here anyway.
  for (const token of parse(text.replace(/\$\{[^}]*\}?/g, '_').replaceAll('\n', ';'))) {
    if (typeof token === 'string') commands.at(-1)?.push(token)
    else if ('pattern' in token) commands.at(-1)?.push(token.pattern)
    else commands.push([])
  }
  return commands.filter(words => words.length > 0)
}
