/** Turns a file or directory into bundle content. The tracer is loaded only when it is needed. */
import { existsSync, realpathSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { CliError } from '../base/cli-error.ts'
import { isWholeApp } from '../model/manifests/manifest.ts'
import { isBackupOrItsKey } from './backup-files.ts'
import type { BundleContent } from './bundle.ts'
import type { LeftOutReason } from './directory/rules.ts'
import type { IgnoreOptions } from './ignore-rules.ts'
import type { NativeOptions } from './native/misfits.ts'
import { type Overrides, withOverrides } from './overrides.ts'
import { isWithin, relativePath } from './platform.ts'
import { unreadPm2Text } from './pm2.ts'
import {
  asksForFunction,
  decideMode,
  describeMode,
  ignoredByFunction,
  type ModeOptions,
} from './service/mode.ts'

export interface CodeOptions extends ModeOptions, Overrides, NativeOptions, IgnoreOptions {
  /** The files given with `--env-file`, which are left out of the bundle, and their variables. */
  readonly envFile?: {
    readonly paths: readonly string[]
    readonly values?: Readonly<Record<string, string>>
  }
  readonly config?: Readonly<Record<string, string>>
  readonly include?: readonly string[]
  /** False leaves the code of packages as it is. */
  readonly patch?: boolean
  /** The function is set to run on the host's Node. */
  readonly isForNode?: boolean
}

/** The config that the flags of a deploy set. */
export function configOf({ envFile, config }: CodeOptions): Record<string, string> {
  return { ...envFile?.values, ...config }
}

export async function buildBundleContent(
  path: string,
  options: CodeOptions,
): Promise<BundleContent> {
  const stat = statSync(path, { throwIfNoEntry: false })
  if (stat === undefined) {
    throw new CliError('usage', `cannot deploy ${path}: no such file or directory`)
  }
  const isFile = (one: string) => statSync(one, { throwIfNoEntry: false })?.isFile()
  const envFiles = (options.envFile?.paths ?? []).filter(isFile).map(one => realpathSync(one))
  const { factsOf } = await import('./service/facts.ts')
  const facts = stat.isDirectory() ? factsOf(path, options) : undefined
  const mode = decideMode(options, facts)
  if (mode.kind === 'static') {
    const { bundleSite } = await import('./static/content.ts')
    const site = await bundleSite(path, mode.dir, { ...options, envFiles })
    const guessed = options.mode === undefined &&
      mode.dir === '.' && { modeReason: 'no start command' }
    const notes = [describeMode(mode), ...(site.notes ?? [])]
    const content = withOverrides({ ...site, ...guessed, notes }, options)
    return withFindings(join(path, mode.dir), content, path)
  }
  const unreadPm2 = unreadPm2Text(path, mode, facts)
  let content: BundleContent
  if (mode.kind === 'service' && facts !== undefined) {
    if (facts.procfileError !== undefined) throw new CliError('usage', facts.procfileError)
    const { bundleService } = await import('./service/content.ts')
    const config = configOf(options)
    content = bundleService(path, mode, facts, { ...options, envFiles, config })
  } else {
    // The entry file may be named only in pm2's configuration.
    const traced = await bundleFunction(path, options).catch(cause => {
      if (unreadPm2 === undefined || !(cause instanceof CliError)) throw cause
      throw cause.with({ hint: [cause.hint ?? [], unreadPm2].flat().join('; ') })
    })
    content = await withoutIgnored(traced, path, options)
    content = withoutFiles(content, file => envFiles.includes(file))
    content = leaveOut(content, 'backup of fnd, or its key', isBackupOrItsKey)
  }
  const isDetected = mode.kind === 'function' && facts !== undefined && !asksForFunction(options)
  const notes = [
    ...(facts === undefined ? [] : [describeMode(mode)]),
    ...(facts !== undefined && isDetected ? ignoredByFunction(facts) : []),
    ...(unreadPm2 === undefined ? [] : [`warning: ${unreadPm2}`]),
    ...(content.notes ?? []),
  ]
  const detected = isDetected && { modeReason: mode.reason }
  const { withNativeCheck } = await import('./native/misfits.ts')
  const chosen = withOverrides({ ...content, ...detected, notes }, options)
  return withNativeCheck(
    await withFindings(path, chosen, stat.isDirectory() ? path : dirname(path)),
    options,
  )
}

/** Adds what the files of other platforms say about the content, as seen from `dir`. */
async function withFindings(
  path: string,
  given: BundleContent,
  dir: string,
): Promise<BundleContent> {
  const { findDroppedRule } = await import('./access-rules/find.ts')
  const content = await withDockerIgnore(path, given)
  const droppedRule = findDroppedRule(path, content)
  if (droppedRule === undefined) return content
  // A bundle's hash must not depend on where the project is.
  const file = relativePath(realpathSync(dir), droppedRule.file)
  const manifest = { ...content.manifest, droppedRule: { ...droppedRule, file } }
  return { ...content, manifest, droppedRule }
}

async function withDockerIgnore(path: string, content: BundleContent): Promise<BundleContent> {
  if (!existsSync(join(path, '.dockerignore'))) return content
  const { dockerIgnoreWarnings, ignoredDeploymentFiles } = await import('./deployment-files.ts')
  const dir = realpathSync(path)
  // The listing of a service or site has left them out already, unless they were asked for.
  const lean = isWholeApp(content.manifest)
    ? content
    : leaveOut(content, 'deployment file', ignoredDeploymentFiles(dir))
  return { ...lean, notes: [...(lean.notes ?? []), ...dockerIgnoreWarnings(dir, lean)] }
}

/**
 * Applies `.fndignore` to a function, even to files that its code names. The packages that it
 * loads stay, because only the needed ones are deployed anyway.
 */
async function withoutIgnored(
  content: BundleContent,
  path: string,
  options: CodeOptions,
): Promise<BundleContent> {
  const { readIgnoreRules } = await import('./ignore-rules.ts')
  const { nearestDirWith } = await import('./trace/references.ts')
  const real = realpathSync(path)
  const dir = statSync(real).isDirectory() ? real : dirname(real)
  const rules = readIgnoreRules(dir, options.projectDir ?? nearestDirWith(dir, 'package.json'))
  const included = (options.include ?? []).map(one => realpathSync(one))
  const entry = isWholeApp(content.manifest) ? undefined : content.manifest.entry
  const removed = content.files.filter(({ path, origin, content }) => {
    const file = origin ?? ('file' in content ? realpathSync(content.file) : undefined)
    if (file === undefined || path === entry || /(?:^|\/)node_modules\//.test(path)) return false
    return rules.ignores(file) && !included.some(one => isWithin(file, one))
  })
  if (removed.length === 0) return content
  const { describeLeftOut } = await import('./directory/list.ts')
  const notes = describeLeftOut(removed.map(({ path }) => ({ path, reason: '.fndignore' })))
  const files = [...new Set(content.files).difference(new Set(removed))]
  return { ...content, files, notes: [...(content.notes ?? []), ...notes] }
}

/** Removes files from a function, with a note that names them. */
function leaveOut(
  content: BundleContent,
  reason: LeftOutReason,
  isLeftOut: (file: string) => boolean,
): BundleContent {
  const lean = withoutFiles(content, isLeftOut)
  const removed = [...new Set(content.files).difference(new Set(lean.files))]
  if (removed.length === 0) return content
  const note = `left out (${reason}): ${removed.map(({ path }) => path).join(', ')}`
  return { ...lean, notes: [...(content.notes ?? []), note] }
}

/** Leaves files out, unless the code references them. */
export function withoutFiles(
  bundle: BundleContent,
  isLeftOut: (file: string) => boolean,
): BundleContent {
  const referenced = new Set(bundle.inputs)
  const files = bundle.files.filter(
    ({ content }) =>
      !('file' in content) || referenced.has(content.file) || !isLeftOut(content.file),
  )
  return { ...bundle, files }
}

async function bundleFunction(path: string, options: CodeOptions): Promise<BundleContent> {
  const { bundleModule, bundleProgram } = await import('./bundle.ts')
  if (options.exec === true) return bundleProgram(path, options.entry, options.include)
  const isDir = statSync(path).isDirectory()
  if (options.entry !== undefined && !isDir) {
    throw new CliError('usage', `--entry selects a file in a directory, and ${path} is a file`)
  }
  const { findEntryFile } = await import('./entry.ts')
  const { isNodeScript } = await import('./script.ts')
  const entry = findEntryFile(options.entry === undefined ? path : resolve(path, options.entry))
  if (!/\.[cm]?[jt]sx?$/i.test(entry) && !isNodeScript(entry)) {
    throw new CliError('usage', `${options.entry ?? path} is neither TypeScript nor JavaScript`, {
      hint: 'to deploy an executable, or a script in another language, add --exec',
    })
  }
  return bundleModule(entry, { ...options, supportsNode: true, ...(isDir && { dir: path }) })
}
