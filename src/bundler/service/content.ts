/** Builds the bundle of a web service: its whole directory, and the commands that run it. */
import { existsSync, realpathSync } from 'node:fs'
import { join, relative, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import type { ServiceManifest } from '../../model/service-manifest.ts'
import type { BundleContent } from '../bundle.ts'
import { type DirectoryOptions, describeLeftOut, listDirectory } from '../directory/list.ts'
import { slashed } from '../platform.ts'
import { statOf } from '../references.ts'
import { declaredSchedules } from '../schedules.ts'
import { startOf } from '../script.ts'
import { manifestOf, trace } from '../trace.ts'
import type { ProjectFacts, ServiceMode } from './mode.ts'

export interface ServiceOptions extends DirectoryOptions {
  /** The config that the deploy sets. */
  readonly config: Readonly<Record<string, string>>
}

export function bundleService(
  dir: string,
  mode: ServiceMode,
  { processes, entry }: ProjectFacts,
  options: ServiceOptions,
): BundleContent {
  const keys = keysNamedIn(options.config, dir)
  const include = [...(options.include ?? []), ...keys]
  const packages = entry === undefined ? [] : packagesUsedBy(dir, entry)
  const listed = listDirectory(dir, { ...options, include, packages })
  const { files, links, dirs, cwd, leftOut } = listed
  const { name, version, engines } = manifestOf(dir)
  const { node } = Object(engines)
  const npmEnv = Object.entries({ npm_package_name: name, npm_package_version: version })
  const env = {
    ...Object.fromEntries(npmEnv.filter(([, value]) => typeof value === 'string')),
    ...mode.env,
  } as Record<string, string>
  const manifest: ServiceManifest = {
    version: 1,
    kind: 'service',
    cwd,
    processes: {
      ...processes,
      ...(mode.start !== undefined && { web: mode.start }),
    } as ServiceManifest['processes'],
    ...(typeof node === 'string' && { engines: { node } }),
    ...(Object.keys(env).length > 0 && { env }),
  }
  const notes = [
    ...describeLeftOut(leftOut),
    ...crlfWarnings(dir, Object.values(manifest.processes)),
    ...keys.map(key => `deployed because the config names it: ${relative(dir, key)}`),
  ]
  const omitted = leftOut.map(one => one.path)
  const inputDir = resolve(dir)
  const schedules = declaredSchedules({ dir: inputDir })
  return { manifest, files, links, dirs, omitted, inputs: [], inputDir, schedules, notes }
}

/** Git on Windows checks scripts out with CRLF, which a shell on the server takes for text. */
function crlfWarnings(dir: string, commands: readonly string[]): string[] {
  const scripts = commands.join(' ').match(/(?<=^|[;&|] *| )(?:\.\/[\w./-]+|[\w./-]+\.sh\b)/g)
  return [...new Set(scripts)]
    .filter(name => statOf(join(dir, name))?.isFile())
    .filter(name => /^#![^\n]*\r/.test(startOf(join(dir, name))))
    .map(name => `warning: ${name} has Windows line endings (CRLF); save it with LF to run it`)
}

/** A project without `node_modules` may use those of a parent, which only the parent declares. */
function packagesUsedBy(dir: string, entry: string): string[] {
  if (existsSync(join(dir, 'node_modules'))) return []
  try {
    const project = realpathSync(dir)
    const { files, links } = trace(realpathSync(join(dir, entry)), { project, included: [] })
    const names = [...files.keys(), ...links.keys()].flatMap(
      path => /\/node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(slashed(path))?.[1] ?? [],
    )
    return [...new Set(names)]
  } catch (error) {
    // Its start reports what is missing.
    if (error instanceof CliError) return []
    throw error
  }
}

/** `KEY_PATH=key.pem` asks for that key as plainly as `--include key.pem`. */
function keysNamedIn(config: ServiceOptions['config'], dir: string): string[] {
  const paths = Object.values(config)
    .filter(value => /^(?!\/)[^\0]*\.(?:pem|key|p12|pfx)$/.test(value) && !value.includes('..'))
    .map(value => join(dir, value))
  return [...new Set(paths)].filter(path => statOf(path)?.isFile())
}
