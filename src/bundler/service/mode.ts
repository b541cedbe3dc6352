/** Decides whether code is deployed as a function, a web service or a static site. Pure. */
import { CliError } from '../../base/cli-error.ts'
import type { Preset } from './presets.ts'

/** From flags, or from the fields of func.yaml. */
export interface ModeOptions {
  readonly mode?: 'function' | 'service' | 'static' | undefined
  readonly start?: string | undefined
  readonly exec?: boolean
  readonly entry?: string
}

/** What a directory says about how it runs. */
export interface ProjectFacts {
  /** The Procfile's commands by process type. */
  readonly processes: Readonly<Record<string, string>>
  /** The first line of the Procfile that does not do what it seems to. */
  readonly procfileError?: string | undefined
  /** The project has an `index.html`, and no code to build or run. */
  readonly isPlainSite?: boolean
  /** The start script, after the `prestart` script. */
  readonly script?: string | undefined
  readonly preset?: (Preset & { readonly isBuilt: boolean }) | undefined
  /** The project's own entry file, as a function would have it, relative to the directory. */
  readonly entry?: string | undefined
  /** Why the start command would not serve that file. */
  readonly unserved?: string | undefined
}

export interface ServiceMode {
  readonly kind: 'service'
  readonly reason: string
  /** Absent if the Procfile has only processes without a port. */
  readonly start: string | undefined
  readonly env?: Readonly<Record<string, string>> | undefined
}

interface StaticMode {
  readonly kind: 'static'
  readonly reason: string
  /** The files to serve, relative to the deployed directory. */
  readonly dir: string
}

export type Mode = ServiceMode | StaticMode | { readonly kind: 'function'; readonly reason: string }

/** `facts` is undefined for a file. Throws `CliError` if a web service cannot be started. */
export function decideMode(options: ModeOptions, facts: ProjectFacts | undefined): Mode {
  return staticMode(options, facts) ?? runningMode(options, facts)
}

function staticMode(options: ModeOptions, facts: ProjectFacts | undefined): StaticMode | undefined {
  const isForced = options.mode === 'static'
  if (facts === undefined || options.start !== undefined || asksForFunction(options)) {
    if (!isForced) return undefined
    throw new CliError('usage', 'a static site is a directory in which nothing runs', {
      hint: 'name the directory with index.html, and leave out --start, --exec and --entry',
    })
  }
  const { preset, script, processes, isPlainSite } = facts
  const hasCommands = script !== undefined || Object.keys(processes).length > 0
  if (!isForced && (hasCommands || options.mode === 'service')) return undefined
  if (preset?.site !== undefined) {
    if (!preset.isBuilt) throw notBuilt(preset)
    return { kind: 'static', reason: `${preset.name} preset`, dir: preset.site }
  }
  if (preset === undefined && (isForced || isPlainSite)) {
    return { kind: 'static', reason: isForced ? 'as requested' : 'index.html', dir: '.' }
  }
  if (!isForced) return undefined
  throw new CliError(
    'usage',
    `--mode static would publish the source of this ${preset?.name} project`,
    {
      hint: 'build it, and name the directory that the build writes',
    },
  )
}

function runningMode(options: ModeOptions, facts: ProjectFacts | undefined): Mode {
  const isForced = options.mode === 'service' || options.start !== undefined
  const asFunction = asksForFunction(options)
  if (isForced) checkForced(options, asFunction, facts)
  if (facts === undefined) return { kind: 'function', reason: 'it is a file' }
  if (asFunction) return { kind: 'function', reason: 'as requested' }
  if (options.start !== undefined) return service('given start command', options.start)
  const { processes, script, preset, entry, unserved } = facts
  if (!isForced && unserved !== undefined) return { kind: 'function', reason: unserved }
  if (processes.web !== undefined) return service('Procfile', processes.web)
  const others = Object.entries(processes).flatMap(([type, one]) => (type === 'release' ? [] : one))
  const isWorker = (one: string) => one === script || /^(?:p?npm|yarn) (?:run )?start$/.test(one)
  if (script !== undefined && !others.some(isWorker)) return service('start script', script)
  if (preset?.isBuilt) return { ...service(`${preset.name} preset`, preset.start), env: preset.env }
  if (preset !== undefined && (isForced || entry === undefined)) throw notBuilt(preset)
  // As a function, the script of the release command would migrate at the start of each instance.
  const isOwnEntry =
    entry !== undefined &&
    !processes.release?.endsWith(` ${entry}`) &&
    !others.some(one => isWorker(one) || one.includes(entry))
  if (others.length > 0 && (isForced || !isOwnEntry)) return service('Procfile', undefined)
  if (!isForced) return { kind: 'function', reason: 'no start command' }
  throw new CliError('usage', 'a web service needs a start command, and the directory has none', {
    hint: "pass --start '<command>', or add a start script or a Procfile with a web line",
  })
}

export function asksForFunction({ mode, exec, entry }: ModeOptions): boolean {
  return mode === 'function' || (exec ?? entry) !== undefined
}

function service(reason: string, start: string | undefined): ServiceMode {
  return { kind: 'service', reason, start }
}

function checkForced({ start }: ModeOptions, asFunction: boolean, facts?: ProjectFacts): void {
  if (asFunction) {
    throw new CliError('usage', 'the options ask for both a web service and a function', {
      hint: 'use --start or --mode service without --exec, --entry and --mode function',
    })
  }
  if (facts === undefined) {
    throw new CliError('usage', 'a web service is deployed from a directory, not from a file', {
      hint: "name the file's directory, and run the file as in: --start 'node server.js'",
    })
  }
  if (start?.trim() === '') throw new CliError('usage', 'the start command is empty')
}

function notBuilt({ name, output, adapter, site }: Preset): CliError {
  const needs = adapter === undefined ? '' : `configure ${adapter} and `
  const elsewhere = site ? 'elsewhere, deploy that directory' : 'its server elsewhere, pass --start'
  return new CliError('usage', `this ${name} project has no ${output}`, {
    hint: `${needs}pass --build; if the build writes ${elsewhere}`,
  })
}

/** Warns of what the project declares, and only a web service would follow. */
export function ignoredByFunction({ processes, procfileError }: ProjectFacts): string[] {
  const types = Object.keys(processes).filter(type => type !== 'web')
  const ignored = types.map(type => `the Procfile's ${type}`)
  const warning = `a function ignores ${ignored.join(' and ')}; --mode service makes a web service`
  return [
    ...(procfileError === undefined ? [] : [procfileError]),
    ...(ignored.length > 0 ? [warning] : []),
  ]
}

export function describeMode(mode: Mode): string {
  if (mode.kind === 'static') return `mode: static site (${mode.reason})`
  return mode.kind === 'service'
    ? `mode: web service (${mode.reason}): ${mode.start ?? 'no web process'}`
    : `mode: function (${mode.reason})`
}
