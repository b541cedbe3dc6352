/** `--build`: installs a project's packages and runs its build scripts, on this machine. */
import { existsSync, realpathSync, statSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { runTool } from '../../project/run-tool.ts'
import type { Session } from '../../session.ts'
import { type AddonJob, addPrebuiltAddons } from './prebuilt-addons.ts'
import { buildSteps } from './steps.ts'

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

type Config = Readonly<Record<string, string>>

export interface BuildJob {
  /** The variables of the package's own build. */
  readonly config: Config
  /** The variables of the builds that several services may share. By default, they get `config`. */
  readonly sharedConfig?: Config
  readonly start?: string | undefined
  /** Absent if the result will run on this machine. */
  readonly platforms?: AddonJob['platforms'] | undefined
  /** The steps that this deploy has run for other services. `buildProject` adds its own. */
  readonly doneSteps?: Set<string>
}

export async function buildProject(
  { terminal, host }: Session,
  path: string,
  { config, sharedConfig = config, start, platforms, doneSteps = new Set() }: BuildJob,
): Promise<void> {
  const dir = packageOf(path)
  if (dir === undefined) {
    throw new CliError('usage', `--build needs a package.json, and ${path} has none`, {
      hint: 'build the project yourself, or list the commands under build: in func.yaml',
    })
  }
  for (const step of buildSteps(realpathSync(dir), start)) {
    const isInstall = step.kind === 'install'
    const given = Object.entries(step.kind === 'shared' ? sharedConfig : config)
      .filter(([name]) => !serverPaths.test(name))
      .sort()
    const env: Record<string, string | undefined> = { ...host.env, ...Object.fromEntries(given) }
    // Yarn 1 would leave out the development packages, and has no flag that later versions accept.
    if (isInstall) delete env.NODE_ENV
    const key = JSON.stringify([step.dir, step.command, isInstall || given])
    if (!doneSteps.has(key)) {
      doneSteps.add(key)
      const place = step.kind === 'shared' ? ` (in ${relative('.', step.dir) || '.'})` : ''
      const shown = step.command.join(' ') + place
      terminal.note(`running: ${shown}`)
      await runTool(step.command, step.dir, env, shown)
    }
    // This comes before the build, which may copy the packages into its output.
    if (isInstall && platforms !== undefined)
      await addPrebuiltAddons(terminal, { dir, root: step.dir, env, platforms })
  }
}
