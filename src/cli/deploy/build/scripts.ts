/** `--build`: installs a project's packages and runs its build script, on this machine. */
import { existsSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { manifestOf } from '../../../bundler/trace/package-json.ts'
import { runTool } from '../../project/run-tool.ts'
import type { Session } from '../../session.ts'
import { type AddonJob, addPrebuiltAddons } from './prebuilt-addons.ts'

type Command = readonly [string, ...string[]]

/** By lock file. Builds need the development packages, whatever NODE_ENV says. */
const installs: Readonly<Record<string, Command>> = {
  'pnpm-lock.yaml': ['pnpm', 'install', '--frozen-lockfile', '--prod=false'],
  'yarn.lock': ['yarn', 'install', '--frozen-lockfile'],
  'bun.lock': ['bun', 'install', '--frozen-lockfile'],
  'bun.lockb': ['bun', 'install', '--frozen-lockfile'],
  'package-lock.json': ['npm', 'ci', '--include=dev'],
  'npm-shrinkwrap.json': ['npm', 'ci', '--include=dev'],
}

export interface BuildStep {
  readonly command: Command
  readonly dir: string
}

export function buildSteps(dir: string): BuildStep[] {
  const root = workspaceRoot(dir) ?? dir
  const [, install = ['npm', 'install', '--include=dev']] =
    Object.entries(installs).find(([lock]) => existsSync(join(root, lock))) ?? []
  const scripts = Object(manifestOf(dir).scripts)
  const name = ['heroku-postbuild', 'build'].find(one => scripts[one] !== undefined)
  const build: BuildStep[] = name ? [{ command: [install[0], 'run', name], dir }] : []
  return [{ command: install, dir: root }, ...build]
}

/** A package of a workspace has no lock file of its own, and is installed from the root. */
function workspaceRoot(dir: string): string | undefined {
  for (let at = dir; at !== dirname(at); at = dirname(at)) {
    const has = (name: string) => existsSync(join(at, name))
    if (has('pnpm-workspace.yaml') || manifestOf(at).workspaces !== undefined) return at
    if (has('.git') || Object.keys(installs).some(has)) break
  }
  return undefined
}

/** The directory of the package at `path`, or of the one that contains that file. */
export function packageOf(path: string): string | undefined {
  let dir = resolve(path)
  const hasManifest = () => existsSync(join(dir, 'package.json'))
  if (statSync(dir, { throwIfNoEntry: false })?.isFile()) {
    while (!hasManifest() && dir !== dirname(dir)) dir = dirname(dir)
  }
  return hasManifest() ? dir : undefined
}

/** Config that describes the server's files, and would break the tools on this machine. */
const serverPaths = /^(?:PATH|HOME|TMPDIR|LD_\w+)$/

/** The install and the build see `config` as variables. Without `platforms`, it will run here. */
export async function buildProject(
  { terminal, host }: Session,
  path: string,
  config: Readonly<Record<string, string>>,
  platforms?: AddonJob['platforms'],
): Promise<void> {
  const dir = packageOf(path)
  if (dir === undefined) {
    throw new CliError('usage', `--build needs a package.json, and ${path} has none`, {
      hint: 'build the project yourself, or list the commands under build: in func.yaml',
    })
  }
  const given = Object.entries(config).filter(([name]) => !serverPaths.test(name))
  const env: Record<string, string | undefined> = { ...host.env, ...Object.fromEntries(given) }
  // Yarn 1 would leave out the development packages, and has no flag that later versions accept.
  const { NODE_ENV, ...installEnv } = env
  for (const step of buildSteps(dir)) {
    terminal.note(`running: ${step.command.join(' ')}`)
    const isInstall = step.command[1] !== 'run'
    await runTool(step.command, step.dir, isInstall ? installEnv : env)
    // This comes before the build, which may copy the packages into its output.
    if (isInstall && platforms !== undefined) {
      await addPrebuiltAddons(terminal, { dir, root: step.dir, env: installEnv, platforms })
    }
  }
}
