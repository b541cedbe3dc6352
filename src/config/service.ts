/** The systemd service: its paths, its settings file, and the variables that systemd passes. */
import { resolve } from 'node:path'
import type { Env } from './reader.ts'

export const servicePaths = {
  executable: '/usr/local/bin/fnd',
  packagedExecutable: '/usr/bin/fnd',
  unitDir: '/etc/systemd/system',
  packagedUnitDir: '/lib/systemd/system',
  settings: '/etc/fnd/fnd.env',
  /** The default data directory. It holds the server's record even when the data is elsewhere. */
  stateDir: '/var/lib/fnd',
} as const

export interface ReadyStatus {
  readonly url: string
  readonly isOnlyNode: boolean
}

/** Formats the status that a ready server sends to systemd, for `fnd service install` to read. */
export function readyStatusText({ url, isOnlyNode }: ReadyStatus): string {
  return `ready at ${url} as a ${isOnlyNode ? 'single node' : 'member of a cluster'}`
}

export function parseReadyStatus(text: string): ReadyStatus | undefined {
  const [, url, role] = /^ready at (\S+) as a (.*)/.exec(text) ?? []
  return url === undefined ? undefined : { url, isOnlyNode: role === 'single node' }
}

export interface ServiceConfig {
  /** Where systemd receives notifications; undefined without systemd. */
  readonly notifySocket: string | undefined
  /** Infinity without a watchdog. */
  readonly watchdogMs: number
  /** Descriptors that systemd passed, by name. */
  readonly inherited: ReadonlyMap<string, number>
  /** The environment file that SIGHUP rereads, because systemd reads it only at startup. */
  readonly reloadFile: string | undefined
}

const firstInheritedFd = 3

export function readService(env: Env, pid: number): ServiceConfig {
  const names = env.LISTEN_PID === String(pid) ? (env.LISTEN_FDNAMES?.split(':') ?? []) : []
  return {
    notifySocket: env.NOTIFY_SOCKET || undefined,
    watchdogMs: Number(env.WATCHDOG_USEC) / 1000 || Number.POSITIVE_INFINITY,
    inherited: new Map(names.map((name, at) => [name, firstInheritedFd + at])),
    reloadFile: env.FND_RELOAD_ENV_FILE || undefined,
  }
}

export type Settings = Readonly<Record<string, string>>

export function dataDirOf(settings: Settings): string {
  return resolve(servicePaths.stateDir, settings.FND_DATA || '.')
}

const quotedPart = /'[^']*'|"(?:\\[\s\S]|[^"\\])*"/.source
/** A comment, or an assignment with its quoted parts and its unquoted rest (systemd.exec(5)). */
const entry = new RegExp(
  String.raw`^[ \t]*(?:[#;].*|(\w+)[ \t]*=[ \t]*((?:(?:${quotedPart})[ \t]*)*)((?:\\[\s\S]|.)*))`,
  'gm',
)

/** Reads an `EnvironmentFile` as systemd does: other lines are ignored, and the last value wins. */
export function parseSettings(text: string): Settings {
  const unescaped = (part: string, escapes: RegExp): string =>
    part.replace(escapes, (_, char: string) => (char === '\n' ? '' : char))
  const settings: Record<string, string> = {}
  for (const [, name, quoted = '', rest = ''] of text.matchAll(entry)) {
    if (name === undefined) continue
    const parts = [...quoted.matchAll(/'([^']*)'|"((?:\\[\s\S]|[^"\\])*)"/g)].map(
      ([, single, double = '']) => single ?? unescaped(double, /\\(["\\`$\n])/g),
    )
    settings[name] = parts.join('') + unescaped(rest.trimEnd(), /\\([\s\S])/g)
  }
  return settings
}

/** Sets values in the text of a settings file, and leaves all other lines as they are. */
export function withSettings(text: string, changes: Settings): string {
  const before = parseSettings(text)
  const lineOf = (name: string): string => {
    const value = changes[name] ?? ''
    const isPlain = /^[\w.,:/@+=[\]-]*$/.test(value)
    return `${name}=${isPlain ? value : `"${value.replace(/["\\`$]/g, '\\$&')}"`}`
  }
  const edited = text.replace(entry, (line: string, name: string | undefined) => {
    if (name === undefined) return line
    if (name in changes) return changes[name] === before[name] ? line : lineOf(name)
    // NAME would win over a new NAME_FILE, and NAME_FILE over a new, empty NAME.
    const isReplaced = `${name}_FILE` in changes || name.replace(/_FILE$/, '') in changes
    return isReplaced ? line.replace(/^/gm, '# ') : line
  })
  const added = Object.keys(changes).filter(name => !(name in before))
  if (added.length === 0) return edited
  return `${edited.replace(/[^\n]$/, '$&\n')}${added.map(lineOf).join('\n')}\n`
}
