/** Loads a project directory as one app with its functions, with the chosen stage applied. */

import { basename, dirname, resolve } from 'node:path'
import { parseDocument } from 'yaml'
import { CliError } from '../../base/cli-error.ts'
import { relativePath } from '../../bundler/platform.ts'
import { defaultHostSetting, hostSetting, redirectWwwSetting } from '../../model/routing/hosts.ts'
import { nameOf } from '../../model/routing/v1-route.ts'
import { readTextFile } from '../env-file.ts'
import { lostLetterWarnings } from '../flags/input-warnings.ts'
import { type Reader, readDocument } from './document.ts'
import { appFileAbove, filesHiddenBy, funcFilesIn } from './find.ts'
import { type AppFile, appFile, type FuncFile, funcFile, sections } from './format.ts'
import { overlay, Removal, settle } from './stages.ts'

export interface ProjectFn {
  readonly name: string
  /** The file that describes it. */
  readonly file: string
  readonly dir: string
  readonly fields: FuncFile
  /** The function's own secrets, by name. They replace those that earlier deploys have brought. */
  readonly secrets?: Readonly<Record<string, string>>
  /**
   * Set if `code` is only the context of a build. Functions with the same `name` here share one
   * image. `recipe` is the text of a Dockerfile.
   */
  readonly build?: { readonly name: string; readonly recipe: string | undefined }
  /** The service gets the newest image of its tag, even if it holds data. */
  readonly followsTag?: boolean
  /** Set if the file is in the format of IronFunctions or Fn 0.3. */
  readonly route?: { readonly path: string; readonly dialect: 'fn' | 'iron' }
}

export interface Project {
  /** The services of a Compose file that were taken for jobs. */
  readonly presumedJobs?: readonly string[]
  readonly name: string
  readonly file: string | undefined
  readonly stage: string | undefined
  /** The app that the files name without a stage. Unlike `name`, it ignores `--app`. */
  readonly plainApp: string
  /** The app that the files name for each stage. */
  readonly stageApps: ReadonlyMap<string, string>
  readonly fields: Omit<AppFile, 'services' | 'functions'>
  /** Whether app.yaml has `services` or `functions`, even if that is empty. */
  readonly listsFunctions: boolean
  readonly fns: readonly ProjectFn[]
  /** Whether the directory has the app.yaml, and so contains all functions of the app. */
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
  const applyStage = <T extends AppFile | FuncFile>(fields: T): T => {
    if (fields instanceof Removal) return fields
    const { stages: all = {}, ...own } = fields
    for (const name of Object.keys(all)) stages.add(name)
    return overlay(own as T, stage === undefined ? undefined : all[stage])
  }
  const base = file === undefined ? {} : readFile(file, appFile, warn)
  const appName = base.name ?? nameOf(basename(resolve(root)))
  if ((app ?? base.name) === undefined) {
    const fix = 'choose one with --app'
    for (const text of lostLetterWarnings(basename(resolve(root)), appName, fix)) warn(text)
  }
  const appOf = (one: string): string => {
    const own = base.stages?.[one]?.name
    return typeof own === 'string' ? own : `${appName}-${one}`
  }
  const name = stage === undefined ? appName : appOf(stage)
  // A host name belongs to one app, so a stage that is a separate app inherits no host names.
  const inherited = (own: FuncFile) =>
    stage === undefined || (app ?? name) === appName ? own : withoutHosts(own)
  const { services, functions, ...own } = applyStage(base)
  const ofStage = (stage === undefined ? undefined : base.stages?.[stage]) ?? {}
  const listed = listedIn(file, base, ofStage, inherited)
  const inFiles = funcFilesIn(dir).map(path => {
    const own = settle(applyStage(inherited(readFile(path, funcFile, warn))))
    const below = relativePath(root, dirname(path))
    const fn = fnOf(path, own, below, file && appName)
    const source = own.name || fn.route ? '' : below || (file ? '' : basename(resolve(root)))
    for (const text of lostLetterWarnings(source, fn.name, `set name in ${path}`)) warn(text)
    return fn
  })
  // Undefined if the stage removes the function.
  const withListed = (name: string, own?: FuncFile) =>
    settle(overlay(own, applyStage(listed.get(name) ?? {})))
  const fns = inFiles.flatMap(fn => {
    const merged = withListed(fn.name, fn.fields)
    return merged ? { ...fn, fields: merged } : []
  })
  for (const name of isWhole ? listed.keys() : []) {
    const merged = inFiles.some(fn => fn.name === name) ? undefined : withListed(name)
    if (merged) {
      const section = Object.hasOwn(services ?? {}, name) ? 'services' : 'functions'
      fns.push(listedFn(file as string, section, name, merged))
    }
  }
  checkUniqueNames(fns)
  if (stage !== undefined && !stages.has(stage)) {
    throw new CliError('usage', `the project has no stage ${stage}`, {
      hint:
        stages.size > 0
          ? `there are: ${[...stages].join(', ')}`
          : 'add it under stages: in app.yaml',
    })
  }
  return {
    name: app ?? name,
    file,
    stage,
    plainApp: appName,
    stageApps: new Map(Array.from(stages, one => [one, appOf(one)])),
    fields: settle(own),
    listsFunctions: (services ?? functions) !== undefined,
    fns,
    isWhole,
  }
}

/** The name of the app of a project that `loadProject` refuses, as far as it can be read. */
export function findAppName(dir: string, { app, stage }: LoadOptions): string | undefined {
  if (app !== undefined) return app
  try {
    const file = appFileAbove(dir)
    const document = parseDocument(file ? readTextFile(file) : '', { schema: 'failsafe' })
    const ofStage = stage && document.getIn(['stages', stage, 'name'])
    if (ofStage && typeof ofStage === 'string') return ofStage
    const ofDir =
      document.errors.length === 0 && nameOf(basename(resolve(file ? dirname(file) : dir)))
    const name = document.get('name') ?? ofDir
    if (typeof name !== 'string') return undefined
    return stage === undefined ? name : `${name}-${stage}`
  } catch (error) {
    if (error instanceof CliError) return undefined
    throw error
  }
}

/** Merges both sections, so that a stage need not use the one that has the inherited entry. */
function listedIn(
  file: string | undefined,
  base: AppFile,
  stage: AppFile,
  inherited: (own: FuncFile) => FuncFile,
): Map<string, FuncFile> {
  const entriesOf = (fields: AppFile) => {
    const [first = {}, second = {}] = sections.map(section =>
      stage[section] instanceof Removal ? undefined : fields[section],
    )
    const twice = Object.keys(first).find(name => Object.hasOwn(second, name))
    if (twice === undefined) return Object.entries({ ...first, ...second })
    throw new CliError('usage', `${file}: ${twice} is under both services and functions`, {
      hint: 'keep one entry, or give them different names',
    })
  }
  const below = Object.fromEntries(entriesOf(base).map(([name, own]) => [name, inherited(own)]))
  return new Map(Object.entries(overlay(below, Object.fromEntries(entriesOf(stage)))))
}

function readFile<T>(path: string, reader: Reader<T>, warn: (text: string) => void): T {
  for (const other of filesHiddenBy(path)) {
    warn(`warning: ${other} is ignored, because ${basename(path)} is beside it; remove one`)
  }
  return readDocument(path, reader, warn)
}

function withoutHosts({ host: _, redirect_www: _www, ...fields }: FuncFile): FuncFile {
  const triggers = fields.triggers?.map(({ host: _host, redirect_www: _redirect, ...trigger }) => {
    const annotations = { ...trigger.annotations }
    for (const key of [hostSetting, defaultHostSetting, redirectWwwSetting]) delete annotations[key]
    return { ...trigger, annotations }
  })
  return { ...fields, ...(triggers && { triggers }) }
}

function listedFn(file: string, section: string, name: string, fields: FuncFile): ProjectFn {
  if (namesCode(fields)) return { name, file, dir: dirname(file), fields }
  throw new CliError('usage', `${file}: ${section}.${name} needs code, exec, start or image`, {
    hint: `no func.yaml describes a service or function named ${name}`,
  })
}

function namesCode({ code, exec, start, image, dockerfile }: FuncFile): boolean {
  return (code ?? exec ?? start ?? image ?? dockerfile) !== undefined
}

/** `below` is the function's directory within the project. `appName` is set with an app.yaml. */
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
  const dialect = fields.dialect || (isIron ? 'iron' : 'fn')
  // Use the name that API v1 and `fnd import` give a route, so that all three find one function.
  return { name: nameOf(path), file, dir, fields, route: { path, dialect } }
}

function checkUniqueNames(fns: readonly ProjectFn[]): void {
  for (const [name, same] of Map.groupBy(fns, fn => fn.name)) {
    if (same.length === 1) continue
    throw new CliError(
      'usage',
      `${same.map(fn => fn.file).join(' and ')} describe the same function, ${name}`,
    )
  }
}
