/** Builds the bundle of a web service: its whole directory, and the commands that run it. */
import { existsSync, realpathSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { npmVariables, type ServiceManifest } from '../../model/manifests/service.ts'
import type { BundleContent, BundleFile } from '../bundle.ts'
import { railsKeyWarnings } from '../deployment-files.ts'
import { type DirectoryOptions, describeLeftOut, listDirectory } from '../directory/list.ts'
import { isInstalled } from '../directory/rules.ts'
import { slashed } from '../platform.ts'
import { declaredSchedules } from '../schedules.ts'
import { startOf } from '../script.ts'
import { manifestOf } from '../trace/package-json.ts'
import { statOf } from '../trace/references.ts'
import { trace } from '../trace/trace.ts'
import { ignoredDatabaseWarnings } from './databases.ts'
import type { ProjectFacts, ServiceMode } from './mode.ts'
import { findNodeUse } from './node-use.ts'
import { findPermissionFlag } from './permission.ts'
import { unreadWarnings } from './unread.ts'
import { packagesRunBy, workspaceOf } from './workspace.ts'

export interface ServiceOptions extends DirectoryOptions {
  /** The config that the deploy sets. */
  readonly config: Readonly<Record<string, string>>
}

export function bundleService(
  dir: string,
  mode: ServiceMode,
  { processes, entry, preset }: ProjectFacts,
  options: ServiceOptions,
): BundleContent {
  const keys = keysNamedIn(options.config, dir)
  const include = [...(options.include ?? []), ...keys]
  const packages = entry === undefined ? [] : packagesUsedBy(dir, entry)
  const commands = { ...processes, ...(mode.start !== undefined && { web: mode.start }) }
  const workspace = workspacePartsOf(dir, Object.values(commands))
  const listed = listDirectory(dir, { ...options, include, packages, workspace })
  const { files, links, dirs, cwd, leftOut } = listed
  const json = manifestOf(dir)
  const { node } = Object(json.engines)
  const env = { ...npmVariables(json), ...rubyEnv(dir, Object.values(commands)), ...mode.env }
  const [realDir, ownPackages] = [realpathSync(dir), ownPackagesIn(files)]
  const permissionFlagIn = findPermissionFlag(realDir, commands, ownPackages)
  const nodeUse = findNodeUse(realDir, commands, ownPackages)
  const manifest: ServiceManifest = {
    version: 1,
    kind: 'service',
    cwd,
    processes: commands,
    ...(typeof node === 'string' && { engines: { node } }),
    ...(Object.keys(env).length > 0 && { env }),
    ...(permissionFlagIn && { permissionFlagIn }),
    ...(nodeUse === 'bun' && { startsOnlyBun: true }),
  }
  const notes = [
    ...describeLeftOut(leftOut),
    ...railsKeyWarnings(leftOut.flatMap(one => (one.reason === 'deployment file' ? one.path : []))),
    ...(preset?.warning === undefined ? [] : [`warning: ${preset.warning}`]),
    ...unreadWarnings(dir, commands),
    ...ignoredDatabaseWarnings(
      dir,
      files.flatMap(({ path }) => (path.startsWith(`${cwd}/`) ? path.slice(cwd.length + 1) : [])),
    ),
    ...crlfWarnings(dir, Object.values(manifest.processes)),
    ...keys.map(key => `deployed because the config names it: ${relative(dir, key)}`),
  ]
  const omitted = leftOut.map(one => one.path)
  const inputDir = resolve(dir)
  const schedules = declaredSchedules({ dir: inputDir })
  const content = { manifest, files, links, dirs, omitted, inputs: [], inputDir, schedules, notes }
  return { ...content, nodeUse: nodeUse === 'bun' ? undefined : nodeUse }
}

/** A service at the root has the whole workspace anyway. */
function workspacePartsOf(dir: string, commands: readonly string[]): DirectoryOptions['workspace'] {
  const workspace = workspaceOf(dir)
  if (workspace === undefined || workspace.own === workspace.root) return undefined
  const selected = packagesRunBy(workspace, commands).map(one => one.dir)
  return { root: workspace.root.dir, selected }
}

function ownPackagesIn(files: readonly BundleFile[]): string[] {
  return files.flatMap(({ path, content }) =>
    path.endsWith('/package.json') && !isInstalled(path) && 'file' in content
      ? dirname(content.file)
      : [],
  )
}

/** Without these, Rack, Sinatra and Rails run in development mode, and show debug pages. */
function rubyEnv(dir: string, commands: readonly string[]): Record<string, string> {
  const has = (name: string) => existsSync(join(dir, name))
  const isRuby =
    ['Gemfile', 'gems.rb', 'config.ru'].some(has) ||
    /\b(?:ruby|bundle exec|rackup|rails|puma)\b|\.r[bu]\b/.test(commands.join())
  if (!isRuby) return {}
  return {
    RACK_ENV: 'production',
    RAILS_ENV: 'production',
    // APP_ENV would override the .env of a PHP project, which uses other values for it.
    ...(!has('composer.json') && { APP_ENV: 'production' }),
    RAILS_LOG_TO_STDOUT: 'enabled',
    RAILS_SERVE_STATIC_FILES: 'enabled',
  }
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
    const { files, otherFiles, links } = trace(realpathSync(join(dir, entry)), {
      project,
      included: [],
    })
    const names = [...files.keys(), ...otherFiles.keys(), ...links.keys()].flatMap(
      path => /\/node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(slashed(path))?.[1] ?? [],
    )
    return [...new Set(names)]
  } catch (error) {
    // The start of the service reports what is missing.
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
