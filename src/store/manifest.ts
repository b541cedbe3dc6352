import { FndError } from '../errors.ts'

/** `fnd.json` at the root of a bundle: what to run and how. */
export interface Manifest {
  readonly version: 1
  /** `module`: JavaScript for fnd's own worker. `program`: an executable that listens itself. */
  readonly kind: 'module' | 'program'
  /** Path inside the bundle, with `/` between names. */
  readonly entry: string
  /** Calls that one instance takes at a time. */
  readonly concurrency?: number
  /** A module that uses the package `@fnproject/fdk`, which opens the socket itself. */
  readonly form?: 'fdk'
  /** The directory inside the bundle in which a module runs; absent: its root. */
  readonly cwd?: string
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
  /** The code serves in the workers of `node:cluster`, so each instance is to be one. */
  readonly clustered?: true
  /** The default export routes by the path of its request. */
  readonly routes?: true
  /** What the default function takes, if not an input. */
  readonly takes?: (typeof argumentKinds)[number]
  /** The platform whose globals and variables the code expects. */
  readonly platform?: 'lambda' | 'cloudflare'
  /** The `tsconfig.json` by which the runtime has to compile; absent: by its own rules. */
  readonly tsconfig?: string
  /** Modules that are imported before the entry. */
  readonly preloads?: readonly string[]
  /** The entry's arguments, in which `${NAME}` stands for a variable. */
  readonly args?: readonly string[]
  /** Variables of a module, unless its config sets them. */
  readonly env?: Readonly<Record<string, string>>
  /** A framework's launcher, which loads the module and serves it. */
  readonly start?: { readonly entry: string; readonly args: readonly string[] }
}

/**
 * A `Request`, or an `event` that holds one. The others give way to an input with the same fields:
 * `either` for a request, `either-event`, and `either-lambda` for Lambda's event.
 */
const argumentKinds = ['request', 'event', 'either', 'either-event', 'either-lambda'] as const

const flags = ['listens', 'traced', 'deno', 'main', 'nativeEnv', 'clustered', 'routes'] as const

const concurrencyMax = 10_000

/** Throws `FndError` `bundle-invalid` that names the field. Unknown fields are left out. */
export function parseManifest(text: string): Manifest {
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
  const { version, kind, entry, concurrency, form, platform } = fields
  const takes = argumentKinds.find(one => one === fields.takes)
  if (version !== 1) throw invalid('version must be 1')
  if (kind !== 'module' && kind !== 'program') throw invalid('kind must be module or program')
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
    version,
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

function invalid(what: string, cause?: unknown): FndError {
  return new FndError('bundle-invalid', { detail: `fnd.json ${what}`, cause })
}

const pathBytesMax = 1024
const depthMax = 32

/**
 * A path inside a bundle in its one spelling (`a/b`), `''` for the root, or undefined when it
 * would leave the bundle or could be read in two ways.
 */
export function entryPath(name: string): string | undefined {
  if (name.startsWith('/') || name.includes('\0') || name.includes('\\')) return undefined
  if (Buffer.byteLength(name) > pathBytesMax) return undefined
  const parts = name.split('/').filter(part => part !== '' && part !== '.')
  if (parts.length > depthMax || parts.includes('..')) return undefined
  if (parts.some(part => Buffer.byteLength(part) > 255)) return undefined
  return parts.join('/')
}
