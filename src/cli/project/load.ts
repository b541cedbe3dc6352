/** From a directory to one app with its functions, as they are in the chosen stage. */
import { basename, dirname, relative, resolve } from 'node:path'
import { nameOf } from '../../api/v1/route-fields.ts'
import { hostSetting } from '../../store/state/settings.ts'
import { CliError } from '../failure.ts'
import { readDocument } from './document.ts'
import { appFileAbove, funcFilesIn } from './find.ts'
import { type AppFile, appFile, type FuncFile, funcFile } from './format.ts'

export interface ProjectFn {
  readonly name: string
  /** The file that describes it. */
  readonly file: string
  readonly dir: string
  readonly fields: FuncFile
  /** Set where the file is one of IronFunctions or Fn 0.3. */
  readonly route?: { readonly path: string; readonly dialect: 'fn' | 'iron' }
}

export interface Project {
  readonly name: string
  readonly file: string | undefined
  readonly fields: AppFile
  readonly fns: readonly ProjectFn[]
  /** The directory holds the app.yaml, and so all functions of the app. */
  readonly isWhole: boolean
}

interface LoadOptions {
  readonly app?: string
  readonly stage?: string
}

export function loadProject(
  dir: string,
  { app, stage }: LoadOptions,
  warn: (text: string) => void,
): Project {
  const file = appFileAbove(dir)
  const root = file === undefined ? dir : dirname(file)
  const isWhole = file !== undefined && resolve(root) === resolve(dir)
  const stages = new Set<string>()
  const staged = <T extends AppFile | FuncFile>(fields: T): T => {
    for (const name of Object.keys(fields.stages ?? {})) stages.add(name)
    return overlaid(fields, stage === undefined ? undefined : fields.stages?.[stage])
  }
  const base = file === undefined ? {} : readDocument(file, appFile, warn)
  const appName = base.name ?? nameOf(basename(resolve(root)))
  const name = stage === undefined ? appName : (base.stages?.[stage]?.name ?? `${appName}-${stage}`)
  // A host name leads to one app, so a stage that is another app has only those that it names.
  const inherited = (own: FuncFile) =>
    stage === undefined || (app ?? name) === appName ? own : withoutHosts(own)
  const functions = Object.entries(base.functions ?? {}).map(([key, own]) => [key, inherited(own)])
  const fields = staged(
    base.functions ? { ...base, functions: Object.fromEntries(functions) } : base,
  )
  const listed = new Map<string, FuncFile>(Object.entries(fields.functions ?? {}))
  const fns = funcFilesIn(dir).map(path => {
    const below = relative(root, dirname(path))
    const fn = fnOf(
      path,
      staged(inherited(readDocument(path, funcFile, warn))),
      below,
      file && appName,
    )
    return { ...fn, fields: overlaid(fn.fields, staged(listed.get(fn.name) ?? {})) }
  })
  for (const fn of fns) listed.delete(fn.name)
  for (const [name, own] of isWhole ? listed : [])
    fns.push(listedFn(file as string, name, staged(own)))
  mustBeDistinct(fns)
  if (stage !== undefined && !stages.has(stage)) {
    throw new CliError('usage', `the project has no stage ${stage}`, {
      hint:
        stages.size > 0
          ? `there are: ${[...stages].join(', ')}`
          : 'add it under stages: in app.yaml',
    })
  }
  return { name: app ?? name, file, fields, fns, isWhole }
}

function withoutHosts({ host: _, ...fields }: FuncFile): FuncFile {
  const triggers = fields.triggers?.map(({ host: _host, ...trigger }) => {
    const { [hostSetting]: _setting, ...annotations } = trigger.annotations ?? {}
    return { ...trigger, annotations }
  })
  return { ...fields, ...(triggers && { triggers }) }
}

function listedFn(file: string, name: string, fields: FuncFile): ProjectFn {
  if (namesCode(fields)) return { name, file, dir: dirname(file), fields }
  throw new CliError('usage', `${file}: functions.${name} needs code, exec or image`, {
    hint: `no func.yaml describes a function named ${name}`,
  })
}

function namesCode({ code, exec, image }: FuncFile): boolean {
  return (code ?? exec ?? image) !== undefined
}

/** `below` is its directory within the project. `appName` is given where there is an app.yaml. */
function fnOf(
  file: string,
  fields: FuncFile,
  below: string,
  appName: string | undefined,
): ProjectFn {
  const dir = dirname(file)
  const isRoot = below === '' && appName !== undefined
  // Older files name the image: `ada/hello`.
  const own = fields.name?.split('/').at(-1)
  const name = own || (isRoot ? `${appName}-root` : nameOf(below || basename(resolve(dir))))
  const isImageName = fields.name?.includes('/') === true
  const isOld = fields.version !== undefined || isImageName
  const isRoute = isOld && !fields.schema_version && !fields.triggers && !namesCode(fields)
  if (!isRoute) return { name, file, dir, fields }
  const path = (fields.path || (isRoot ? '' : below || name)).replace(/^\/*/, '/')
  const { cpus, tmpfs_size, annotations, format } = fields
  const isFn =
    appName || cpus || tmpfs_size || annotations || format === 'json' || format === 'cloudevent'
  const isIron = Boolean((isImageName && !isFn) || fields.max_concurrency || fields.jwt_key)
  const dialect = fields.dialect ?? (isIron ? 'iron' : 'fn')
  // Named as API v1 and `fnd import` name a route, so that all three mean one function.
  return { name: nameOf(path), file, dir, fields, route: { path, dialect } }
}

function mustBeDistinct(fns: readonly ProjectFn[]): void {
  for (const [name, same] of Map.groupBy(fns, fn => fn.name)) {
    if (same.length === 1) continue
    throw new CliError(
      'usage',
      `${same.map(fn => fn.file).join(' and ')} describe the same function, ${name}`,
    )
  }
}

/** Maps are merged key by key; anything else is replaced. */
function overlaid<T>(base: T, over: unknown): T {
  if (!isMap(base) || !isMap(over)) return (over ?? base) as T
  const merged = Object.keys(over).map(key => [key, overlaid(base[key], over[key])])
  return { ...base, ...Object.fromEntries(merged) }
}

function isMap(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}
