/**
 * Adds the server's builds of packages such as sharp to `node_modules`. Such a package names a
 * package for each platform as an optional dependency, and an install takes only that of this
 * machine. Their names differ, so both can be there, and the project still runs here.
 */
import { cpSync, existsSync, mkdtempSync, realpathSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { ownPlatform } from '../../../base/own-platform.ts'
import { describePlatforms, fits, type Platform } from '../../../bundler/native/binary.ts'
import { dependenciesOf, manifestOf } from '../../../bundler/trace/package-json.ts'
import { installedAt } from '../../../bundler/trace/packages.ts'
import { runTool } from '../../project/run-tool.ts'
import type { Terminal } from '../../terminal.ts'

export interface AddonJob {
  /** The project's package. */
  readonly dir: string
  /** The directory with its lock file. */
  readonly root: string
  readonly env: Record<string, string | undefined>
  readonly platforms: () => Promise<readonly Platform[]>
}

/** A package with optional dependencies that are not installed. */
interface Owner {
  readonly dir: string
  /** Versions by name. */
  readonly missing: Readonly<Record<string, string>>
}

/** A failure is only a warning, because the deploy finds out whether the code needs the addon. */
export async function addPrebuiltAddons(terminal: Terminal, job: AddonJob): Promise<void> {
  const owners = ownersBelow(job.dir)
  if (owners.length === 0) return
  const others = (await job.platforms()).filter(one => !fits(one, ownPlatform()))
  for (const platform of others) {
    const where = describePlatforms([platform])
    for (const owner of owners) {
      const scratch = mkdtempSync(join(tmpdir(), 'fnd-addons-'))
      try {
        const added = await addPackages(owner, platform, job, scratch)
        if (added.length > 0) terminal.note(`added for ${where}: ${added.join(', ')}`)
      } catch (error) {
        if (!(error instanceof CliError)) throw error
        const { name = owner.dir } = manifestOf(owner.dir)
        terminal.note(`warning: cannot get the addons of ${name} for ${where}: ${error.message}`)
      } finally {
        removeScratch(terminal, scratch)
      }
    }
  }
}

/**
 * This must not fail the deploy. On Windows, a virus scanner may still have a new file open, and
 * under Wine, Bun cannot remove a directory whose name has a dot.
 */
function removeScratch(terminal: Terminal, scratch: string): void {
  try {
    rmSync(scratch, { recursive: true })
  } catch (error) {
    terminal.note(`warning: cannot remove ${scratch}: ${(error as Error).message}`)
  }
}

/** Development packages are left out, because the server does not run them. */
function ownersBelow(project: string): Owner[] {
  const dirs = new Set([realpathSync(project)])
  const owners: Owner[] = []
  for (const dir of dirs) {
    const { optionalDependencies, peerDependencies } = manifestOf(dir)
    for (const name of [...dependenciesOf(dir), ...Object.keys(Object(peerDependencies))]) {
      const path = installedAt(name, dir)
      if (path !== undefined) dirs.add(realpathSync(path))
    }
    const missing = Object.entries<string>(Object(optionalDependencies)).filter(
      ([name, version]) => /^(?:npm:|[\d^~*<>=])/.test(version) && !isInstalled(name, version, dir),
    )
    if (missing.length > 0) owners.push({ dir, missing: Object.fromEntries(missing) })
  }
  return owners
}

/** An alias such as `npm:other@1.0.0` ends in its range. */
function isInstalled(name: string, range: string, dir: string): boolean {
  const path = installedAt(name, dir)
  if (path === undefined) return false
  return Bun.semver.satisfies(String(manifestOf(path).version), range.replace(/^npm:.+@/, ''))
}

/**
 * npm installs the missing packages that fit into `scratch`, whichever package manager the
 * project has. Resolves with the names of those that were copied from there.
 */
async function addPackages(
  owner: Owner,
  platform: Platform,
  job: AddonJob,
  scratch: string,
): Promise<string[]> {
  // These give npm the project's registry, and its locked versions and checksums.
  for (const name of ['.npmrc', 'package-lock.json', 'npm-shrinkwrap.json']) {
    const path = join(job.root, name)
    if (existsSync(path)) cpSync(path, join(scratch, name), { dereference: true })
  }
  const manifest = JSON.stringify({ optionalDependencies: owner.missing })
  await Bun.write(join(scratch, 'package.json'), manifest)
  const { os, cpu, libc = 'glibc' } = platform
  const flags = [`--os=${os}`, `--cpu=${cpu}`, `--libc=${libc}`, '--include=optional']
  const quiet = ['--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error']
  await runTool(['npm', 'install', ...flags, ...quiet], scratch, job.env, 'npm install')
  const names = Object.keys(owner.missing).filter(name =>
    isPrebuiltFor(manifestOf(join(scratch, 'node_modules', name)), libc),
  )
  for (const name of names) copyPackage(name, scratch, owner.dir)
  return names
}

/** npm has checked the system and the processor, but some versions ignore the C library. */
function isPrebuiltFor(manifest: Readonly<Record<string, unknown>>, libc: string): boolean {
  const isForPlatform = manifest.os !== undefined || manifest.cpu !== undefined
  return isForPlatform && [manifest.libc ?? libc].flat().includes(libc)
}

/** Copies a package and its dependencies from `scratch` to where the package `user` finds them. */
function copyPackage(name: string, scratch: string, user: string): void {
  const source = join(scratch, 'node_modules', name)
  if (!existsSync(source) || isInstalled(name, String(manifestOf(source).version), user)) return
  // Builds such as that of Next.js look for it beside its user, as a package manager places it.
  const modules = [dirname(user), dirname(dirname(user))].find(
    dir => basename(dir) === 'node_modules',
  )
  const isFree = installedAt(name, user) === undefined
  const target = join(isFree && modules !== undefined ? modules : join(user, 'node_modules'), name)
  // A part of a package would count as installed.
  cpSync(source, `${target}.partial`, { recursive: true })
  rmSync(target, { recursive: true, force: true })
  renameSync(`${target}.partial`, target)
  for (const dependency of dependenciesOf(source)) copyPackage(dependency, scratch, target)
}
