/** Decides which commands `--build` runs for a package, and in which order. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { inOrder, type Package } from '../../../base/packages/workspaces.ts'
import { procfileOf } from '../../../bundler/procfile.ts'
import {
  lockFiles,
  onlyBuildsPackages,
  packagesRunBy,
  type Workspace,
  withDependencies,
  workspaceOf,
  workspaceRootOf,
} from '../../../bundler/service/workspace.ts'
import { manifestOf } from '../../../bundler/trace/package-json.ts'

type Command = readonly [string, ...string[]]

/** Builds need the development packages, whatever NODE_ENV says. */
const installs: Readonly<Record<(typeof lockFiles)[number], Command>> = {
  'pnpm-lock.yaml': ['pnpm', 'install', '--frozen-lockfile', '--prod=false'],
  'yarn.lock': ['yarn', 'install', '--frozen-lockfile'],
  'bun.lock': ['bun', 'install', '--frozen-lockfile'],
  'bun.lockb': ['bun', 'install', '--frozen-lockfile'],
  'package-lock.json': ['npm', 'ci', '--include=dev'],
  'npm-shrinkwrap.json': ['npm', 'ci', '--include=dev'],
}

export interface BuildStep {
  /** `shared` builds another package of the workspace, or its root. */
  readonly kind: 'install' | 'shared' | 'own'
  readonly command: Command
  readonly dir: string
}

/** `start` is the start command, if the deploy gives one. */
export function buildSteps(dir: string, start?: string): BuildStep[] {
  const root = workspaceRootOf(dir) ?? dir
  const install = installIn(root)
  const stepOf = (kind: BuildStep['kind'], one: Package): BuildStep[] => {
    const name = buildScriptOf(one)
    return name === undefined ? [] : [{ kind, command: [install[0], 'run', name], dir: one.dir }]
  }
  const workspace = workspaceOf(dir)
  const commands = [start ?? 'npm start', ...Object.values(procfileOf(dir))]
  return [
    { kind: 'install', command: install, dir: root },
    ...(workspace ? sharedPackagesOf(workspace, commands) : []).flatMap(one =>
      stepOf('shared', one),
    ),
    ...stepOf('own', workspace?.own ?? { dir, json: manifestOf(dir) }),
  ]
}

function installIn(root: string): Command {
  const lock = lockFiles.find(name => existsSync(join(root, name)))
  if (lock !== undefined) return installs[lock]
  // npm cannot install pnpm's `workspace:` dependencies.
  return existsSync(join(root, 'pnpm-workspace.yaml'))
    ? ['pnpm', 'install', '--no-frozen-lockfile', '--prod=false']
    : ['npm', 'install', '--include=dev']
}

function buildScriptOf({ json }: Package): string | undefined {
  return ['heroku-postbuild', 'build'].find(name => Object(json.scripts)[name] !== undefined)
}

/**
 * The packages to build before the service's own, each after its dependencies. The root's script is
 * left out if it only builds packages, because it would also build unrelated apps, and npm would
 * not sort them.
 */
function sharedPackagesOf(workspace: Workspace, commands: readonly string[]): Package[] {
  const { root, members, own } = workspace
  const rootScript = buildScriptOf(root)
  const onlyDelegates =
    rootScript !== undefined && onlyBuildsPackages(root, `npm run ${rootScript}`)
  if (own === root && onlyDelegates) return []
  // A service at the root is deployed with all packages.
  const used =
    own === root && rootScript === undefined ? members : packagesRunBy(workspace, commands)
  const needed = withDependencies(workspace, [own, ...used])
  const others = inOrder(needed.filter(one => one !== own && one !== root)).flat()
  // Without any other script, only the root's can build what the service uses.
  const needsRoot = own !== root && (!onlyDelegates || !needed.some(buildScriptOf))
  return needsRoot ? [root, ...others] : others
}
