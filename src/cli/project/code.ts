/** The code of one function of a project: a bundle, an image by name, or an image built here. */
import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { dirname, join, resolve, sep } from 'node:path'
import type { BundleContent } from '../bundle.ts'
import { checkBundleSize } from '../bundle-size.ts'
import { contentOf, withoutFiles } from '../content.ts'
import type { DeployOptions } from '../deploy.ts'
import { prepareImage } from '../deploy-image.ts'
import { packBundle } from '../pack.ts'
import { upload } from '../release.ts'
import { digestKey } from '../release-place.ts'
import type { Session } from '../session.ts'
import { isCode } from '../source.ts'
import { manifestOf } from '../trace.ts'
import { funcFilesIn, isBundleDir, isProjectFile } from './find.ts'
import { buildImage, imageNameOf, sourceHashOf } from './image.ts'
import type { ProjectFn } from './load.ts'
import { runTool } from './run-tool.ts'
import { withStdioAdapter } from './stdio-adapter.ts'
import { unpackedBundle } from './unpacked.ts'

export interface ProjectOptions extends DeployOptions {
  /** Report the changes, and make none. */
  readonly isDry?: boolean
}

/** The hash of the sources that an image was built from, by which `fnd diff` sees a change. */
const buildKey = 'fnd-deploy/build'
const formatKey = 'fnd.io/format'

export interface CodeJob {
  readonly session: Session
  readonly options: ProjectOptions
  /** `''` while the app does not exist. */
  readonly appId: string
  readonly fn: ProjectFn
  readonly annotations: Readonly<Record<string, unknown>>
}

export interface FnCode {
  readonly image: string
  readonly annotations: Readonly<Record<string, unknown>>
  /** The files whose change changes a bundle. */
  readonly inputs: readonly string[]
}

/** A dry run builds, pulls and uploads nothing. */
export async function codeOf(job: CodeJob): Promise<FnCode> {
  const { fn, options } = job
  const { image, build = [] } = fn.fields
  for (const line of options.isDry ? [] : build) await runTool(['sh', '-c', line], fn.dir)
  if (image !== undefined) return { image, annotations: await pinned(job, image), inputs: [] }
  return needsImage(fn) ? builtImage(job) : uploadedBundle(job)
}

function needsImage({ dir, fields }: ProjectFn): boolean {
  const { code, exec, runtime, format } = fields
  if (code !== undefined || exec !== undefined) return false
  const isScript = runtime === undefined || /^(node|bun|deno|javascript|typescript)/.test(runtime)
  const isHotOverStdio = /^(http|json|cloudevent)$/.test(format ?? '')
  return !isScript || isHotOverStdio || existsSync(join(dir, 'Dockerfile'))
}

async function builtImage(job: CodeJob): Promise<FnCode> {
  const { fn, options, session } = job
  const image = imageNameOf(fn, options.registry ?? session.host.env.FN_REGISTRY)
  const source = { [buildKey]: sourceHashOf(fn) }
  if (!options.isDry) await buildImage(fn, image, options.push === true)
  // An image that was not pushed must not be mistaken for a stranger's of the same name.
  const pin = await pinned(job, image, options.push ? 'always' : 'never')
  return { image, annotations: { ...source, ...pin }, inputs: [] }
}

async function pinned(
  { session, options, appId, fn, annotations }: CodeJob,
  image: string,
  pull?: string,
) {
  const policy = annotations['fnd.io/pull'] as string | undefined
  if (annotations[digestKey] !== undefined) return {}
  if (fn.fields.pin === false || policy === 'always') return { [digestKey]: '' }
  return options.isDry
    ? {}
    : { [digestKey]: await prepareImage(session, appId, image, pull ?? policy) }
}

async function uploadedBundle(job: CodeJob): Promise<FnCode> {
  const { session, fn, options } = job
  if (fn.fields.runtime !== undefined && !options.isDry) await installPackages(fn.dir)
  const content = await bundleOf(job)
  for (const note of content.notes ?? []) session.terminal.note(`${fn.name}: ${note}`)
  await checkBundleSize(session.client, content.files)
  await using packed = await packBundle(content)
  if (!options.isDry) await upload(session, packed)
  // A route's `max_concurrency` bounds only hot formats, and must not begin to count now.
  const limit = job.annotations[formatKey] === 'default' && { 'fnd.io/max-concurrency': '' }
  const format = job.annotations[formatKey] === undefined ? '' : 'http-stream'
  const annotations = { [digestKey]: '', [buildKey]: '', [formatKey]: format, ...limit }
  const files = content.files.flatMap(one => ('file' in one.content ? one.content.file : []))
  return { image: `bundle:${packed.id}`, annotations, inputs: [...content.inputs, ...files] }
}

async function bundleOf({ fn, options, annotations }: CodeJob): Promise<BundleContent> {
  const { code, exec, include = [], entrypoint = '', cmd = '' } = fn.fields
  const path = resolve(fn.dir, code ?? '.')
  if (isBundleDir(path)) return unpackedBundle(path)
  const main = `${entrypoint} ${cmd}`.split(/\s+/).find(isCode)
  const content = await contentOf(path, {
    ...options,
    ...(exec === undefined ? {} : { exec: true, entry: exec }),
    ...(main === undefined ? {} : { main: resolve(path, main) }),
    include: [...include.map(one => resolve(fn.dir, one)), ...(options.include ?? [])],
  })
  // Settings are not code, and neither are the directories of other functions.
  const own = realpathSync(path)
  const others = (code === undefined ? funcFilesIn(own) : [])
    .map(dirname)
    .filter(dir => dir !== own)
  const lean = withoutFiles(
    content,
    file => isProjectFile(file) || others.some(dir => file.startsWith(dir + sep)),
  )
  const isStdio =
    annotations[formatKey] === 'default' && (fn.fields.format === 'default' || !serves(lean))
  return isStdio ? withStdioAdapter(lean, annotations['fnd.io/dialect'] === 'iron') : lean
}

/** A file without `format` may stand beside a handler, and not a script that reads stdin. */
function serves({ manifest, files }: BundleContent): boolean {
  if (manifest.form === 'fdk' || manifest.listens) return true
  const { content = new Uint8Array() } = files.find(file => file.path === manifest.entry) ?? {}
  const bytes = 'file' in content ? readFileSync(content.file) : Buffer.from(content)
  return /^\s*(export\s|module\.exports\b|exports\.)/m.test(bytes.toString())
}

/** Fn installs packages while it builds the image, so its projects come without them. */
async function installPackages(dir: string): Promise<void> {
  const isInstalled = (name: string, at: string): boolean =>
    existsSync(join(at, 'node_modules', name)) ||
    (at !== dirname(at) && isInstalled(name, dirname(at)))
  const names = Object.keys(manifestOf(dir).dependencies ?? {})
  if (names.every(name => isInstalled(name, resolve(dir)))) return
  await runTool(['npm', 'install', '--no-save', '--no-audit', '--no-fund'], dir)
}
