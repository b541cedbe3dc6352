/** The command line for each view and action, quoted for a shell. Pure. */
import { shellWord } from '../../base/shell-word.ts'

/** `null` is an option whose value is the empty string. */
type Value = string | boolean | null | undefined | readonly string[]

/** Leaves out options that are empty. Words that begin with a dash are kept from being options. */
function fnd(name: string, given: (string | undefined)[] = [], all: Record<string, Value> = {}) {
  const options = Object.entries(all).flatMap(([flag, value]) =>
    [value].flat().flatMap(one => {
      if (one === null) return `--${flag} ''`
      if (typeof one !== 'string' || one === '') return one ? [`--${flag}`] : []
      return `--${flag}${/^-./.test(one) ? '=' : ' '}${shellWord(one)}`
    }),
  )
  const words = given.flatMap(word => word || [])
  const hasDash = words.some(word => word.startsWith('-'))
  const quoted = words.map(shellWord)
  const rest = hasDash ? [...options, '--', ...quoted] : [...quoted, ...options]
  return ['fnd', name, ...rest].join(' ')
}

/** `--data` takes `@name` for a file and `-` for standard input, so such bodies are piped. */
function withBody(body: string, command: (data: string) => string): string {
  return /^(@|-$)/.test(body) ? `printf %s ${shellWord(body)} | ${command('-')}` : command(body)
}

export interface LogFilter {
  readonly app?: string | undefined
  readonly fn?: string | undefined
  readonly call?: string | undefined
  readonly since?: string | undefined
  readonly until?: string | undefined
  readonly search?: string | undefined
  readonly stream?: string | undefined
  readonly process?: string | undefined
  readonly version?: string | undefined
}

export interface CallFilter {
  readonly fn?: string | undefined
  readonly state?: string | undefined
  readonly key?: string | undefined
}

export interface TestRequest {
  readonly method: string
  readonly path: string
  /** Lines of `Name: value`. */
  readonly headers: readonly string[]
  readonly body: string
}

function logs(filter: LogFilter, more = {}) {
  const { app, fn, call, since, until, search, stream, process, version } = filter
  const origin = { process, 'of-version': version }
  const text = { grep: search, 'ignore-case': Boolean(search), stderr: stream === 'stderr' }
  return fnd('logs', [call || fn || (app && `${app}/`)], {
    since,
    until,
    ...text,
    ...origin,
    ...more,
  })
}

export const commands = {
  status: () => fnd('status'),
  functions: (search = '') => (search.trim() ? fnd('fns search', [search]) : fnd('fns list')),
  apps: () => fnd('apps list'),
  showApp: (app: string) => fnd('apps show', [app]),
  setQuota: (app: string, mb: string) => fnd('apps update', [app], { 'memory-quota': mb || null }),
  enableRedis: (app: string) => fnd('redis enable', [app]),
  updateFn: (fn: string, flags: Readonly<Record<string, string>>) => {
    const options = Object.entries(flags).map(([flag, text]) => [flag, text || null])
    return fnd('fns update', [fn], Object.fromEntries(options))
  },
  showFn: (fn: string) => fnd('fns show', [fn]),
  service: (verb: 'restart' | 'stop' | 'start', fn: string) => fnd(verb, [fn]),
  test: (fn: string, { method, path, headers, body }: TestRequest) =>
    withBody(body, data => fnd('call', [fn], { method, path, header: headers, data })),
  rollBack: (fn: string, version: number) => fnd('rollback', [fn, `v${version}`]),
  rollBackApp: (app: string, release: number) => fnd('rollback', [app], { to: String(release) }),
  scale: (fn: string, counts: readonly string[]) => fnd('fns scale', [fn, ...counts]),
  snapshot: (fn: string) => fnd('volumes snapshot', [fn]),
  traffic: (fn: string, shares: Readonly<Record<string, number>>) =>
    fnd('traffic', [
      fn,
      ...Object.entries(shares).map(([number, share]) => `v${number}=${share}%`),
    ]),
  setConfig: (fn: string, key: string, value: string) => fnd('config set', [fn, `${key}=${value}`]),
  unsetConfig: (fn: string, key: string) => fnd('config unset', [fn, key]),
  setSecret: (fn: string, name: string) => fnd('secrets set', [fn, name]),
  unsetSecret: (fn: string, name: string) => fnd('secrets unset', [fn, name]),
  logs: (filter: LogFilter, follow: boolean) => logs(filter, { follow }),
  downloadLogs: (filter: LogFilter) =>
    `${logs(filter, { lines: 'all', 'show-process': true })} > fnd.log`,
  calls: ({ fn, state, key }: CallFilter) => fnd('calls list', [fn], { state, key }),
  call: (verb: 'show' | 'cancel' | 'redrive' | 'drop', id: string) => fnd(`calls ${verb}`, [id]),
  replay: (id: string, body: string) =>
    withBody(body, data => fnd('calls redrive', [id], { data: data || null })),
  changeCalls: (verb: 'cancel' | 'redrive' | 'drop', { fn, state, key }: CallFilter) =>
    fnd(`calls ${verb}`, [fn], { state, key }),
  queue: (verb: 'pause' | 'resume', fn: string) => fnd(`calls ${verb}`, [fn]),
  schedules: () => fnd('schedules list'),
  schedule: (verb: 'run' | 'pause' | 'resume', fn: string, name: string) =>
    fnd(`schedules ${verb}`, [fn, name]),
  renewCertificate: (name: string) => fnd('certs renew', [name]),
  nodes: () => fnd('nodes usage'),
  node: (verb: 'drain' | 'undrain' | 'transfer', id: number) => fnd(`nodes ${verb}`, [String(id)]),
  joinToken: (ttl: string) => fnd('join-tokens create', [], { ttl }),
  join: (token: string, address: string) =>
    `FND_JOIN_TOKEN=${shellWord(token)} fnd --join ${shellWord(address)}`,
  tokens: () => fnd('tokens list'),
  createToken: (name: string, options: { role: string; app: string; ttl: string }) =>
    fnd('tokens create', [name], options),
  revokeToken: (name: string, keepsCreated = false) =>
    fnd('tokens revoke', [name], { 'keep-created': keepsCreated }),
  audit: (filter: Record<'actor' | 'app' | 'action', string | undefined>) =>
    fnd('audit', [], filter),
  deploy: (file: string, app: string | undefined) => fnd('deploy', [file], { app }),
  invoke: (fn: string) => fnd('call', [fn]),
}
