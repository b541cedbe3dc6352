/** Builds the code of a project's function: a bundle, an existing image, or a built image. */

import { existsSync, realpathSync } from 'node:fs'
import { basename, dirname, join, resolve, sep } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { nameIn } from '../../bundler/any-case.ts'
import { type BundleContent, notFoundNote } from '../../bundler/bundle.ts'
import { buildBundleContent, type CodeOptions, withoutFiles } from '../../bundler/content.ts'
import type { MountedFiles } from '../../bundler/mounted-files.ts'
import { type DeclaredSchedule, ofAppJson } from '../../bundler/schedules.ts'
import { manifestOf } from '../../bundler/trace/package-json.ts'
import { statOf } from '../../bundler/trace/references.ts'
import { isCode } from '../../bundler/trace/source.ts'
import { sourceHashKey } from '../../model/images/stored-image.ts'
import { isWholeApp } from '../../model/manifests/manifest.ts'
import { isSetToNode, runtimeSetting } from '../../model/services/runtime.ts'
import {
  builtImageName,
  chooseDockerfile,
  lastBuildAnnotation,
  procfileCommandsOf,
  storedBuildOf,
} from '../deploy/build/dockerfile.ts'
import { type ImagePlan, planImage } from '../deploy/build/image-mode.ts'
import { findLocalImage, reuseBuild } from '../deploy/build/local-docker.ts'
import { buildProject, packageOf } from '../deploy/build/scripts.ts'
import { withStoredBases } from '../deploy/build/source-hash.ts'
import { buildFlagIn } from '../deploy/flags/code-options.ts'
import { refuseDroppedRule } from '../deploy/plan/access-rules.ts'
import { digestKey } from '../deploy/plan/conflicts.ts'
import { currentPinOf } from '../deploy/plan/current-pin.ts'
import type { BuiltFn, DeployOptions } from '../deploy/types.ts'
import { mayKeepBuild } from '../deploy/upload/kept-build.ts'
import { watchedFiles } from '../deploy/watch.ts'
import { fnFieldsFrom } from '../flags/function-options.ts'
import type { Existing } from '../objects.ts'
import type { Session } from '../session.ts'
import { funcFilesIn, isBundleDir, isFuncFile, isProjectFile, projectDirOf } from './find.ts'
import { buildImage, imageNameOf, projectBuildInputs, sourceHashOf } from './image.ts'
import type { ProjectFn } from './load.ts'
import { mountedFilesOf } from './mounted-files.ts'
import { runInShell, runTool } from './run-tool.ts'
import { isHandler, withStdioAdapter } from './stdio-adapter.ts'
import { readBundleDir } from './unpacked.ts'

export interface ProjectOptions extends DeployOptions {
  /** Called before a function's build commands, which may write to the watched files. */
  readonly onBuild?: (() => void) | undefined
}

const privateKey = 'fnd.io/private'
const formatKey = 'fnd.io/format'
/** Stands for a bundle that a dry run cannot build. */
const pendingImage = `bundle:sha256-${'0'.repeat(64)}`

export interface CodeJob {
  readonly session: Session
  readonly options: ProjectOptions
  readonly appName: string
  readonly fn: ProjectFn
  /** All functions of the project, including `fn`. */
  readonly projectFns: readonly ProjectFn[]
  readonly annotations: Readonly<Record<string, unknown>>
  readonly existing: Existing
  /** The config of the app and the function. */
  readonly config: Readonly<Record<string, string>>
  /** The names of the scheduled commands that earlier services of the project have declared. */
  readonly claimedCommands: Set<string>
  /** The config that the project and the flags give to all of its services. */
  readonly sharedConfig: Readonly<Record<string, string>>
  /** The steps of `--build` that have run for earlier services of the project. */
  readonly doneSteps: Set<string>
  /** The images that this deploy has built for several services, by the name of the build. */
  readonly builtIds: Map<string, string>
}

interface FnCode extends Pick<BuiltFn, 'code' | 'annotations'> {
  /** The directory from which a Dockerfile was built. */
  readonly contextDir?: string
}

/** A dry run builds no image, and runs no commands. */
export async function buildFn(job: CodeJob): Promise<BuiltFn> {
  const { file, dir, fields } = job.fn
  const { code, annotations, contextDir } = await buildCode(job)
  const content = 'content' in code ? code.content : undefined
  const mountedFiles = readMountedFiles(job, content === undefined)
  const inputs = [
    resolve(file),
    ...(content ? watchedFiles(content) : (mountedFiles?.inputs ?? [])),
  ]
  // A build may read any file.
  const inputDir =
    content?.inputDir ?? (fields.build?.length || job.fn.build ? resolve(dir) : undefined)
  const tree = inputDir !== undefined && { inputDir, omitted: content?.omitted ?? [] }
  const obstacle = fields.schedules && `${file} lists its schedules`
  const declared = content?.schedules ?? (contextDir ? ofAppJson({ dir: contextDir }) : [])
  return {
    existing: job.existing,
    code,
    mountedFiles,
    // Fn's `runtime` names a language. Only a bundle passes the setting on.
    annotations: { ...job.annotations, [runtimeSetting]: undefined, ...annotations },
    schedules: { declared: declared.filter(one => claim(job, one)), obstacle },
    sources: { inputs, files: [], ...tree },
  }
}

function readMountedFiles(
  { session, fn, projectFns }: CodeJob,
  isImage: boolean,
): MountedFiles | null {
  const content = isImage ? mountedFilesOf(fn, projectFns) : undefined
  if (!isImage && fn.fields.files?.length)
    session.terminal.note(`warning: ${fn.name}: files is ignored, because it is only for images`)
  for (const note of content?.notes ?? []) session.terminal.note(`${fn.name}: ${note}`)
  return content ?? null
}

/** Several services may be made of one directory, whose commands must still run only once. */
function claim({ claimedCommands }: CodeJob, { name, fields }: DeclaredSchedule): boolean {
  if (fields.command === undefined) return true
  const isFirst = !claimedCommands.has(name)
  claimedCommands.add(name)
  return isFirst
}

async function buildCode(job: CodeJob): Promise<FnCode> {
  const { fn, options } = job
  const { image, build = [] } = fn.fields
  for (const line of options.isDry ? [] : build) {
    options.onBuild?.()
    await runInShell(line, fn.dir)
  }
  if (image !== undefined) {
    warnOfUnbuilt(job)
    return fromImage(job, image)
  }
  if (fn.build !== undefined) {
    const inContext = { ...fn, dir: resolve(fn.dir, fn.fields.code ?? '.') }
    const { code, annotations } = await fromDockerfile(
      { ...job, fn: inContext },
      fn.fields.dockerfile,
    )
    return { code, annotations }
  }
  const built = needsImage(fn, options) ? fn : await withDockerfile(job)
  if (built !== undefined) return fromDockerfile({ ...job, fn: built }, fn.fields.dockerfile)
  if (fn.fields.commands !== undefined)
    job.session.terminal.note(`warning: ${fn.name}: commands is only for images; use a Procfile`)
  warnOfUnbuilt(job, buildFlagIn(options))
  return fromFiles(job)
}

function warnOfUnbuilt({ session, fn }: CodeJob, flag?: string): void {
  const fields = ['build_args', 'target', 'build_secrets'] as const
  const unused = fields.find(name => fn.fields[name] !== undefined) ?? flag
  if (unused === undefined) return
  session.terminal.note(
    `warning: ${fn.name}: ${unused} has no effect, because no Dockerfile is built`,
  )
}

/** The function with its code as the context of a build; undefined if it deploys without one. */
async function withDockerfile(job: CodeJob): Promise<ProjectFn | undefined> {
  const { session, existing, fn, options } = job
  const { code = '.', exec, start, mode, dockerfile: named } = fn.fields
  const dir = resolve(fn.dir, code)
  if (exec !== undefined || isBundleDir(dir)) return undefined
  const choices = { start, mode, dockerfile: named, ...options }
  const toBuild = 'to build it, set "dockerfile: Dockerfile"'
  const dockerfile = await chooseDockerfile(dir, choices, {
    findLast: async () => storedBuildOf(existing).last,
    onUnused: () => session.terminal.note(`${fn.name}: its Dockerfile is not used; ${toBuild}`),
  })
  return dockerfile === undefined ? undefined : { ...fn, dir, fields: { ...fn.fields, dockerfile } }
}

function imagePlanOf({ fn, options, annotations, existing }: CodeJob): ImagePlan {
  const { runtime = 'docker', dockerfile } = fn.fields
  const commands = fn.fields.commands ?? (dockerfile ? procfileCommandsOf(fn.dir) : undefined)
  const { start = fn.fields.start, mode = fn.fields.mode } = options
  // An image for one of Fn's languages has an FDK, so there is nothing to detect.
  const check = options.check && runtime === 'docker'
  return planImage({ mode, start, commands, check }, annotations, existing.fn?.annotations ?? {})
}

function needsImage({ dir, fields }: ProjectFn, options: ProjectOptions): boolean {
  const { code, exec, runtime, format, start = options.start, mode = options.mode } = fields
  if ((code ?? exec ?? start ?? mode ?? fields.dockerfile ?? options.dockerfile) !== undefined)
    return false
  const isScript =
    runtime === undefined || /^(embedded|node|bun|deno|javascript|typescript)/.test(runtime)
  const isHotOverStdio = /^(http|json|cloudevent)$/.test(format ?? '')
  return !isScript || isHotOverStdio || existsSync(join(dir, nameIn(dir, 'Dockerfile')))
}

/** `named` is the Dockerfile that the project file names, which needs no record on the server. */
async function fromDockerfile(job: CodeJob, named: string | undefined): Promise<FnCode> {
  const { fn, options, session } = job
  const hasFnName = fn.fields.dockerfile === undefined || options.push
  const name = fn.build?.name ?? fn.name
  const image = hasFnName
    ? imageNameOf({ ...fn, name }, options.registry ?? session.host.env.FN_REGISTRY)
    : builtImageName(job.appName, name)
  const inputs = projectBuildInputs(fn, options, session.host.env)
  const file = fn.fields.dockerfile === named ? undefined : fn.fields.dockerfile
  const sourceHash = await sourceHashOf(fn, inputs)
  const repeated = mayKeepBuild(inputs, options.updateImages)
    ? { fnName: fn.name, sourceHash }
    : undefined
  const source = {
    [sourceHashKey]: options.isDry
      ? withStoredBases(sourceHash, job.existing.fn?.annotations?.[sourceHashKey])
      : sourceHash,
    ...lastBuildAnnotation({ file, target: options.target }),
  }
  let buildName: string | undefined
  if (options.isDry && inputs.secrets.length > 0)
    session.terminal.note(`${fn.name}: its build secrets are not compared, because none is stored`)
  const builtId = job.builtIds.get(name)
  if (builtId !== undefined) buildName = await reuseBuild(builtId)
  else if (!options.isDry) {
    // A registry decides who gets a pushed image, and several apps may follow an unpinned tag.
    const owner = options.push || fn.fields.pin === false ? '' : job.appName
    // The directory of `fn` has become the context of the build.
    const projectDir = projectDirOf(job.projectFns.find(one => one.name === fn.name) ?? fn)
    const build = { ...inputs, image, owner, projectDir, isPushed: options.push === true }
    buildName = await buildImage(session, fn, build, storedBuildOf(job.existing, job.config))
    const built = fn.build && (await findLocalImage(buildName))
    if (built) job.builtIds.set(name, built.id)
  }
  // Never pull an image that was not pushed: a registry may have another one of the same name.
  const { code, annotations } = await fromImage(job, image, options.push ? 'always' : 'never')
  const contextDir = resolve(fn.dir)
  return {
    code: { ...code, buildName, repeated },
    annotations: { ...source, ...annotations },
    contextDir,
  }
}

async function fromImage(job: CodeJob, image: string, pull?: string): Promise<FnCode> {
  const { options, fn, annotations } = job
  const code = { image, plan: imagePlanOf(job) }
  const policy = annotations['fnd.io/pull'] as string | undefined
  if (annotations[digestKey] !== undefined && !(await isPinnedToLocalImage(job, image)))
    return { code, annotations: {} }
  if (fn.fields.pin === false || policy === 'always')
    return { code, annotations: { [digestKey]: '' } }
  if (options.isDry) return { code, annotations: {} }
  // Only a build passes `pull`, and `kept-build.ts` decides about its result.
  const keepsDatabases = pull === undefined && !options.updateImages && !fn.followsTag
  const current = currentPinOf(job.existing.fn, image, keepsDatabases)
  const transfer = { pull: pull ?? policy, isBuilt: pull === 'never', current }
  // The transfer decides the digest.
  return { code: { ...code, transfer }, annotations: { [digestKey]: undefined } }
}

/** An export pins a stored image without holding it, so another app needs it uploaded again. */
async function isPinnedToLocalImage(job: CodeJob, image: string): Promise<boolean> {
  const pin = job.annotations[digestKey]
  const stored = job.existing.fn?.annotations?.[digestKey]
  if (pin === stored || job.session.host.env.DOCKER_HOST === 'none') return false
  const local = await findLocalImage(image)
  return local?.origin === 'built' && local.id === pin
}

async function fromFiles(job: CodeJob): Promise<FnCode> {
  const { session, fn, options } = job
  const path = resolve(fn.dir, fn.fields.code ?? '.')
  if (options.build && packageOf(path) !== undefined) {
    const start = options.start ?? fn.fields.start
    await buildProject(session, path, { ...job, start, platforms: options.platforms })
  } else if (fn.fields.runtime !== undefined && !options.isDry) await installPackages(fn.dir)
  const content = isBundleDir(path) ? readBundleDir(path) : await bundleUnlessPending(job, path)
  if (content === undefined) return { code: { image: pendingImage }, annotations: {} }
  for (const note of content.notes ?? []) session.terminal.note(`${fn.name}: ${note}`)
  // A route's `max_concurrency` is ignored for the format `default`, and must stay without effect.
  const limit = job.annotations[formatKey] === 'default' && { 'fnd.io/max-concurrency': '' }
  const format = job.annotations[formatKey] === undefined ? '' : 'http-stream'
  const { kind } = content.manifest
  const runtime = kind === 'service' ? job.annotations[runtimeSetting] : functionRuntimeOf(job)
  if (kind === 'module' && runtime === undefined) noteLanguageField(job)
  if (kind === 'service') checkRuntimeField(job)
  const annotations = {
    [digestKey]: '',
    [sourceHashKey]: '',
    [formatKey]: format,
    ...limit,
    ...((kind === 'service' || kind === 'module') && { [runtimeSetting]: runtime }),
  }
  return { code: { content }, annotations }
}

/** A service would otherwise get the runtime that its commands suggest, whatever was meant. */
function checkRuntimeField({ fn }: CodeJob): void {
  const { runtime = '' } = fn.fields
  if (['', 'embedded', 'node'].includes(runtime) || isFuncFile(fn.file)) return
  throw new CliError('usage', `${fn.file}: runtime must be embedded or node, and not ${runtime}`, {
    hint: 'the embedded runtime is Bun; a service in another language needs no such field',
  })
}

/** Fn has no functions in app.yaml, so the author may have meant the setting. */
function noteLanguageField({ session, fn }: CodeJob): void {
  if (fn.fields.runtime !== 'node' || !/^app\./i.test(basename(fn.file))) return
  session.terminal.note(
    `${fn.name}: "runtime: node" names Fn's language; to run on the server's Node, ` +
      `give the function the annotation "${runtimeSetting}: node"`,
  )
}

/** In a function's YAML, `runtime: node` names Fn's language, and so does not ask for Node. */
function functionRuntimeOf({ fn, options }: CodeJob): unknown {
  const { runtime, annotations } = fn.fields
  const ofFlags = fnFieldsFrom(options).annotations?.[runtimeSetting]
  return ofFlags ?? (runtime === 'embedded' ? runtime : annotations?.[runtimeSetting])
}

/** A dry run installs nothing, so it must not report what the deploy will install as missing. */
async function bundleUnlessPending(job: CodeJob, path: string): Promise<BundleContent | undefined> {
  const { session, fn, options } = job
  const installs = fn.fields.runtime !== undefined || (fn.fields.build ?? []).length > 0
  const pending = options.isDry && installs ? missingPackages(fn.dir) : []
  if (pending.length === 0) return bundleOf(job, path)
  const note = `its code counts as changed, because the deploy first installs ${pending.join(', ')}`
  session.terminal.note(`${fn.name}: ${note}`)
  try {
    const content = await bundleOf(job, path)
    return { ...content, notes: (content.notes ?? []).filter(one => !one.startsWith(notFoundNote)) }
  } catch (error) {
    if (error instanceof CliError && error.message.includes('Could not resolve')) return undefined
    throw error
  }
}

async function bundleOf(job: CodeJob, path: string): Promise<BundleContent> {
  const { fn, annotations, existing, options } = job
  const stored = options.prune ? undefined : existing.fn?.annotations
  const isForNode = isSetToNode({ [runtimeSetting]: functionRuntimeOf(job) }, stored)
  const content = await buildBundleContent(path, { ...codeOptionsOf(job, path), isForNode })
  // `--prune` removes a JWT key that the file does not state, but keeps `private`.
  const kept = stored ?? { [privateKey]: existing.fn?.annotations?.[privateKey] }
  refuseDroppedRule(content, annotations, kept, existing.app?.annotations)
  // Exclude project files and the directories of other functions.
  const own = realpathSync(path)
  const others = (fn.fields.code === undefined ? funcFilesIn(own) : [])
    .map(dirname)
    .filter(dir => dir !== own)
  // Deeper in a service, a file named app.yaml is its own data.
  const isOurs = (file: string) =>
    isProjectFile(file) && (!isWholeApp(content.manifest) || dirname(file) === own)
  const lean = withoutFiles(
    content,
    file => isOurs(file) || others.some(dir => file.startsWith(dir + sep)),
  )
  const isStdio =
    annotations[formatKey] === 'default' && (fn.fields.format === 'default' || !isHandler(lean))
  return isStdio ? withStdioAdapter(lean, annotations['fnd.io/dialect'] === 'iron') : lean
}

/** Flags take precedence over fields. */
function codeOptionsOf({ fn, options, annotations, config }: CodeJob, path: string): CodeOptions {
  const { exec, entrypoint, cmd, start, mode, override, patch } = fn.fields
  const paths = (name: 'include' | 'exclude') => [
    ...(fn.fields[name] ?? []).map(one => resolve(fn.dir, one)),
    ...(options[name] ?? []),
  ]
  const main = `${entrypoint} ${cmd}`.split(/\s+/).find(isCode)
  const isFn = (entrypoint ?? cmd) !== undefined || annotations[formatKey] === 'default'
  const chosen = (options.start ?? options.mode) === undefined ? { start, mode } : options
  const isService = chosen.start !== undefined || chosen.mode === 'service'
  return {
    ...options,
    start: chosen.start ?? (isService ? start : undefined),
    mode: chosen.mode ?? (isFn && !isService ? 'function' : undefined),
    ...(main !== undefined && !isService && statOf(path)?.isDirectory() && { entry: main }),
    ...(exec !== undefined && { exec: true, entry: exec }),
    config,
    projectDir: projectDirOf(fn),
    include: paths('include'),
    exclude: paths('exclude'),
    override: { ...override, ...options.override },
    patch: options.patch !== false && patch !== false,
  }
}

/** Fn installs packages while it builds the image, so its projects come without them. */
async function installPackages(dir: string): Promise<void> {
  if (missingPackages(dir).length === 0) return
  await runTool(['npm', 'install', '--no-save', '--no-audit', '--no-fund'], dir)
}

function missingPackages(dir: string): string[] {
  const isInstalled = (name: string, at: string): boolean =>
    existsSync(join(at, 'node_modules', name)) ||
    (at !== dirname(at) && isInstalled(name, dirname(at)))
  const names = Object.keys(manifestOf(dir).dependencies ?? {})
  return names.filter(name => !isInstalled(name, resolve(dir)))
}
