import { FndError } from '../../base/errors.ts'
import { areFileMounts, type FilesManifest, fileMountsMax } from '../images/mounted-files.ts'
import type { ImageManifest } from '../images/stored-image.ts'
import type { WithDroppedRule } from './dropped-rule.ts'
import type { ServiceManifest } from './service.ts'
import type { SiteManifest } from './site.ts'

/** `fnd.json` at the root of a bundle: what to run and how. */
export type BundleManifest =
  Manifest | ServiceManifest | SiteManifest | ImageManifest | FilesManifest

/** Services and sites are whole directories: they are stored by file, and have their own paths. */
export function isWholeApp(
  manifest: BundleManifest | undefined,
): manifest is ServiceManifest | SiteManifest {
  return manifest?.kind === 'service' || manifest?.kind === 'static'
}

/** The manifest of a function. */
export interface Manifest extends WithDroppedRule {
  readonly version: 1
  /** `module`: JavaScript for fnd's own runtime. `program`: an executable that listens itself. */
  readonly kind: 'module' | 'program'
  /** The path inside the bundle, separated by `/`. */
  readonly entry: string
  /** Calls that one instance handles at a time. */
  readonly concurrency?: number
  /** A module that uses the package `@fnproject/fdk`, which opens the socket itself. */
  readonly form?: 'fdk'
  /** The directory inside the bundle in which a module runs; absent: its root. */
  readonly cwd?: string
  /**
   * Set for a program that was deployed with its directory. Like a web service, it gets a writable
   * directory.
   */
  readonly writable?: true
  /** The code may start a server of its own. */
  readonly listens?: true
  /** The files are the project's own. fnd 0.1 compiled them to one `index.js` instead. */
  readonly traced?: true
  /** The code uses the `Deno` global. */
  readonly deno?: true
  /** The entry runs as the main module, as under `node entry`, not as an imported one. */
  readonly main?: true
  /** Some of the code reads the environment that its process started with, not `process.env`. */
  readonly nativeEnv?: true
  /** The code serves from `node:cluster` workers, so each instance must run as one. */
  readonly clustered?: true
  /** No file names `node:worker_threads`, so the runtime need not load that module to adapt it. */
  readonly noThreads?: true
  /** The default export routes by the path of its request. */
  readonly routes?: true
  /** The kind of argument that the default export takes, if it is not the parsed input. */
  readonly takes?: (typeof argumentKinds)[number]
  /** The platform whose globals and variables the code expects. */
  readonly platform?: 'lambda' | 'cloudflare'
  /** The code expects Netlify's events, context and global. */
  readonly netlify?: true
  /** The `.wasm` files that an import instantiates. */
  readonly wasmInstances?: readonly string[]
  /** `fetch` gets the client's address in `CF-Connecting-IP`. */
  readonly connectingIp?: true
  /** `fetch` may return a plain body with a `Content-Encoding`, for the runtime to compress. */
  readonly encodesBody?: true
  /** The `tsconfig.json` that the runtime must compile with; if absent, it uses its defaults. */
  readonly tsconfig?: string
  /** Modules that are imported before the entry. */
  readonly preloads?: readonly string[]
  /** The entry's arguments, in which `${NAME}` stands for a variable. */
  readonly args?: readonly string[]
  /** Variables of a module, unless its config sets them. */
  readonly env?: Readonly<Record<string, string>>
  /** A framework's launcher, which loads the module and serves it. */
  readonly start?: { readonly entry: string; readonly args: readonly string[] }
  /** Set if the bundle has all files that the host's Node would load. */
  readonly node?: NodeSupport
}

export interface NodeSupport {
  /** `engines.node` of the project. */
  readonly range?: string
  /** Node cannot load the code by itself, as with TypeScript. */
  readonly needsLoader?: true
  /** TypeScript is compiled to CommonJS, except where package.json asks for ES modules. */
  readonly commonJs?: true
  /** What the code uses that only the embedded runtime has, and where. */
  readonly lacks?: string
}

/**
 * `request` is a `Request`, and `event` an object that contains one. The `either` kinds pass a
 * request, an event or Lambda's event, unless the input has the same fields; then they pass that.
 */
const argumentKinds = ['request', 'event', 'either', 'either-event', 'either-lambda'] as const

const flags = [
  'listens',
  'traced',
  'deno',
  'main',
  'nativeEnv',
  'clustered',
  'noThreads',
  'routes',
  'writable',
  'connectingIp',
  'encodesBody',
  'netlify',
] as const

export const manifestBytesMax = 64 * 1024
const concurrencyMax = 10_000

/** Throws `FndError` `bundle-invalid` that names the field. Unknown fields are left out. */
export function parseManifest(text: string): BundleManifest {
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch (cause) {
    throw invalid('is not JSON', cause)
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    throw invalid('is not a JSON object')
  }
  const fields = value as Record<string, unknown>
  if (fields.version !== 1) throw invalid('version must be 1')
  if (fields.kind === 'image') return imageFrom(fields)
  if (fields.kind === 'files') return filesFrom(fields)
  const rule = droppedRuleFrom(fields)
  if (fields.kind === 'static') return { version: 1, kind: 'static', ...rule }
  return { ...(fields.kind === 'service' ? serviceFrom(fields) : functionFrom(fields)), ...rule }
}

function droppedRuleFrom({ droppedRule }: Record<string, unknown>): WithDroppedRule {
  if (droppedRule === undefined) return {}
  if (!isTextMap(droppedRule) || !droppedRule.file)
    throw invalid('droppedRule must be an object of strings that has a file')
  const { file, path, fix } = droppedRule
  return { droppedRule: { file, ...(path && { path }), ...(fix && { fix }) } }
}

function imageFrom({ architecture }: Record<string, unknown>): ImageManifest {
  if (typeof architecture !== 'string' || !/^\w{1,32}$/.test(architecture)) {
    throw invalid('architecture must be a name such as amd64')
  }
  return { version: 1, kind: 'image', architecture }
}

function filesFrom({ mounts, hasOuterLinks }: Record<string, unknown>): FilesManifest {
  if (!areFileMounts(mounts))
    throw invalid(`mounts must list up to ${fileMountsMax} absolute targets, each with isReadOnly`)
  const known = mounts.map(({ target, isReadOnly, volume }) => ({
    target,
    isReadOnly,
    ...(volume && { volume }),
  }))
  return {
    version: 1,
    kind: 'files',
    mounts: known,
    ...(hasOuterLinks === true && { hasOuterLinks }),
  }
}

function serviceFrom(fields: Record<string, unknown>): ServiceManifest {
  const { processes, engines, env, permissionFlagIn } = fields
  const cwd = pathFrom(fields, 'cwd')
  if (!isTextMap(processes) || Object.keys(processes).length === 0) {
    throw invalid('processes must be an object with at least one command')
  }
  for (const [type, command] of Object.entries(processes)) {
    if (!/^[\w-]{1,64}$/.test(type)) throw invalid(`has the invalid process type "${type}"`)
    if (command.trim() === '') throw invalid(`has no command for the process type ${type}`)
  }
  if (engines !== undefined && !isTextMap(engines)) {
    throw invalid('engines must be an object of strings')
  }
  if (env !== undefined && !isTextMap(env)) throw invalid('env must be an object of strings')
  return {
    version: 1,
    kind: 'service',
    ...(cwd && { cwd }),
    processes,
    ...(engines?.node && { engines: { node: engines.node } }),
    ...(env && { env }),
    ...(typeof permissionFlagIn === 'string' && { permissionFlagIn }),
    ...(fields.startsOnlyBun === true && { startsOnlyBun: true }),
  }
}

/** Rejects NUL characters, which the arguments and variables of a process cannot contain. */
function isTextMap(value: unknown): value is Record<string, string> {
  if (!(value instanceof Object) || Array.isArray(value)) return false
  return isTexts(Object.values(value)) && !Object.entries(value).join().includes('\0')
}

function functionFrom(fields: Record<string, unknown>): Manifest {
  const { kind, entry, concurrency, form, platform } = fields
  const takes = argumentKinds.find(one => one === fields.takes)
  if (kind !== 'module' && kind !== 'program') {
    throw invalid('kind must be module, program, service or static')
  }
  if (typeof entry !== 'string' || entryPath(entry) === undefined) {
    throw invalid('entry must be the path of a file inside the bundle')
  }
  if (form !== undefined && form !== 'fdk') throw invalid('form must be fdk or absent')
  const cwd = pathFrom(fields, 'cwd')
  const tsconfig = pathFrom(fields, 'tsconfig')
  const start = startFrom(fields.start)
  const isCount =
    typeof concurrency === 'number' &&
    Number.isInteger(concurrency) &&
    concurrency >= 1 &&
    concurrency <= concurrencyMax
  if (concurrency !== undefined && !isCount) {
    throw invalid(`concurrency must be a whole number from 1 to ${concurrencyMax}`)
  }
  return {
    version: 1,
    kind,
    entry: entryPath(entry) ?? entry,
    ...(typeof concurrency === 'number' ? { concurrency } : {}),
    ...(form === undefined ? {} : { form }),
    ...(cwd === undefined ? {} : { cwd }),
    ...(tsconfig === undefined ? {} : { tsconfig }),
    ...Object.fromEntries(flags.filter(name => fields[name] === true).map(name => [name, true])),
    ...(takes && { takes }),
    ...(platform === 'lambda' || platform === 'cloudflare' ? { platform } : {}),
    ...(start === undefined ? {} : { start }),
    ...scriptFrom(fields),
    ...(fields.wasmInstances !== undefined && { wasmInstances: wasmFrom(fields.wasmInstances) }),
    ...(fields.node !== undefined && { node: nodeSupportFrom(fields.node) }),
  }
}

function wasmFrom(value: unknown): readonly string[] {
  if (isTexts(value) && value.every(entryPath)) return value
  throw invalid('wasmInstances must be paths of files inside the bundle')
}

function nodeSupportFrom(value: unknown): NodeSupport {
  const { range = '', lacks = '', needsLoader, commonJs } = Object(value)
  if (!(value instanceof Object) || typeof range !== 'string' || typeof lacks !== 'string')
    throw invalid('node must be an object, whose range and lacks are strings')
  return {
    ...(range && { range }),
    ...(needsLoader === true && { needsLoader }),
    ...(commonJs === true && { commonJs }),
    ...(lacks && { lacks }),
  }
}

function scriptFrom({ preloads, args, env }: Record<string, unknown>): Partial<Manifest> {
  if (preloads !== undefined && !(isTexts(preloads) && preloads.every(entryPath))) {
    throw invalid('preloads must be paths of files inside the bundle')
  }
  if (args !== undefined && !isTexts(args)) throw invalid('args must be strings')
  if (env !== undefined && !(env instanceof Object && isTexts(Object.values(env)))) {
    throw invalid('env must be an object of strings')
  }
  return {
    ...(preloads && { preloads }),
    ...(args && { args }),
    ...(env && { env: env as Record<string, string> }),
  }
}

function isTexts(value: unknown): value is string[] {
  return Array.isArray(value) && value.every(one => typeof one === 'string')
}

function pathFrom(fields: Record<string, unknown>, name: string): string | undefined {
  const value = fields[name]
  if (value === undefined) return undefined
  const path = typeof value === 'string' ? entryPath(value) : undefined
  if (path === undefined) throw invalid(`${name} must be a path inside the bundle`)
  return path
}

function startFrom(value: unknown): Manifest['start'] {
  if (value === undefined) return undefined
  const { entry, args } = (value ?? {}) as Record<string, unknown>
  const path = typeof entry === 'string' ? entryPath(entry) : undefined
  if (path === undefined || !isTexts(args)) {
    throw invalid('start must hold the path of a file inside the bundle, and arguments')
  }
  return { entry: path, args }
}

/** For a bundle of the kind `image` or `files` that is named as a function's image. */
export function containerBundleError(): FndError {
  const detail = 'the bundle is for a container; name it in fnd.io/layers or fnd.io/files'
  return new FndError('init-failed', { detail })
}

function invalid(what: string, cause?: unknown): FndError {
  return new FndError('bundle-invalid', { detail: `fnd.json ${what}`, cause })
}

export const pathBytesMax = 1024
const depthMax = 32

/**
 * Normalises a path inside a bundle (`a/b`, or `''` for the root). Returns undefined if the path
 * would leave the bundle or is ambiguous.
 */
export function entryPath(name: string): string | undefined {
  if (name.startsWith('/') || name.includes('\0') || name.includes('\\')) return undefined
  if (Buffer.byteLength(name) > pathBytesMax) return undefined
  const parts = name.split('/').filter(part => part !== '' && part !== '.')
  if (parts.length > depthMax || parts.includes('..')) return undefined
  if (parts.some(part => Buffer.byteLength(part) > 255)) return undefined
  return parts.join('/')
}

/** Whether a link points inside the bundle, by a path that never leaves it. */
export function isLinkInside(path: string, target: string): boolean {
  // After another link, `..` would resolve differently from what the text suggests.
  const [, up = '', rest = ''] = /^((?:\.\.(?:\/|$))*)(.*)$/s.exec(target) ?? []
  const levelsUp = Math.ceil(up.length / 3)
  return target !== '' && levelsUp < path.split('/').length && entryPath(rest) !== undefined
}

/** Whether a link leads neither to a path in its bundle nor to one of the system's programs. */
export function isOuterLink(path: string, target: string): boolean {
  return !isLinkInside(path, target) && !isSystemPath(target)
}

/** A service may also link to the host's programs, as a Python virtual environment does. */
function isSystemPath(target: string): boolean {
  return target.startsWith('/usr/') && entryPath(target.slice(1)) !== undefined
}
