/**
 * The only reader of the environment. Flags override FND_ variables, which override FN_ variables.
 * `NAME_FILE` names a file that holds the value. Returns a frozen `Config`, or all errors at once.
 */

import { resolve } from 'node:path'
import { isLoopback, parseListen } from '../base/parse/address.ts'
import { mebibyte } from '../base/parse/size.ts'
import { hostTargets } from '../model/network/host-access.ts'
import { isHostName } from '../model/routing/hosts.ts'
import { type AdminConfig, type AdminFlags, readAdmin } from './admin.ts'
import type { Retention } from './audit.ts'
import { readAudit } from './audit.ts'
import { homeFrom, userDir } from './client/user-dirs.ts'
import { type ClusterConfig, type ClusterFlags, readCluster } from './cluster.ts'
import { type DockerConfig, readDocker } from './docker.ts'
import { type CorsConfig, type ProxyConfig, readCors, readProxies } from './http.ts'
import { ignoredVariables, type LegacyConfig, readLegacy, withIronVariables } from './legacy.ts'
import { type LogsConfig, readLogs } from './logs.ts'
import { type ProcessLimitsConfig, readProcessLimits } from './process-limits.ts'
import { type QueueConfig, readQueue } from './queue.ts'
import { defaultBytes, type Env, Reader, timerMsMax } from './reader.ts'
import { type RedisConfig, readRedis } from './redis.ts'
import { readSharedPaths } from './shared-paths.ts'
import { readAcme, readCaCertificates, readTls, type TlsConfig, type TlsFlags } from './tls.ts'
import { readTracing, type TracingConfig } from './tracing.ts'
import { unknownVariables } from './unknown-variables.ts'
import { defaultOf } from './variables.ts'
import { readVirtualIp, type VirtualIpConfig, type VirtualIpFlags } from './virtual-ip.ts'

export interface Config {
  readonly host: string
  readonly port: number
  readonly tls: TlsConfig | undefined
  readonly admin: AdminConfig
  readonly dataDir: string
  /** Where this user's servers leave a record for the CLI (`local-servers.ts`). */
  readonly stateDir: string
  /** `--no-auth`: the admin API needs no token. Allowed on loopback only. */
  readonly isAuthOff: boolean
  /** The node of `fnd dev` or `fnd run`, whose errors show a function's output to any caller. */
  readonly isDevelopment: boolean
  /** The stored form of `--allow-host` for new apps; `''` for none. */
  readonly allowHost: string
  /** `auto`: after repeated crashes. */
  readonly safeMode: (typeof safeModes)[number]
  /** The base URL in derived annotations; `''` means the scheme and Host of the request. */
  readonly publicUrl: string
  /** The domain under which web services get their default host names. */
  readonly domain: string
  readonly log: { readonly level: string; readonly format: 'json' | 'pretty' | 'auto' }
  readonly logs: LogsConfig
  readonly cors: CorsConfig
  readonly proxies: ProxyConfig
  readonly limits: Limits
  readonly queue: QueueConfig
  readonly audit: Retention
  readonly redis: RedisConfig
  readonly exec: ExecConfig
  readonly docker: DockerConfig
  readonly cluster: ClusterConfig
  readonly virtualIp: VirtualIpConfig | undefined
  /** Undefined if no spans are exported. */
  readonly tracing: TracingConfig | undefined
  readonly legacy: LegacyConfig
  /** One for each variable that is set and has no effect. */
  readonly warnings: readonly string[]
}

/** Zero means "no limit" only where a comment says so. */
export interface Limits {
  /** FN_MAX_REQUEST_SIZE; 0 = no limit. Bodies stream through, so none is needed for safety. */
  readonly requestBytesMax: number
  readonly requestHeaderBytesMax: number
  /** The budget of `base/buffers.ts`; 0 = it follows the node's memory. */
  readonly bufferBytes: number
  /** Body of an admin request. */
  readonly adminBodyBytesMax: number
  readonly bundleBytesMax: number
  /** FN_MAX_RESPONSE_SIZE; 0 = no limit. */
  readonly responseBytesMax: number
  readonly responseHeaderBytesMax: number
  /** FN_MAX_LOG_SIZE_BYTES: output kept per call. */
  readonly callLogBytesMax: number
  /** Output that this node keeps in memory, until it is on disk. */
  readonly logBytesMax: number
  /** Size of this node's history file. */
  readonly historyBytesMax: number
  /** Calls that may wait for a slot: per function, and per node. */
  readonly waitingPerFnMax: number
  readonly waitingMax: number
  /** A call waits this long for a slot, then gets 503. */
  readonly waitMs: number
  readonly connectionIdleS: number
  /** How long a connection may stay open without a request; 0 = no limit. */
  readonly keepAliveMs: number
  /** How long running calls may take to finish after SIGTERM. */
  readonly drainMs: number
}

export interface ExecConfig {
  /** FN_MAX_TOTAL_MEMORY_BYTES; 0 = whatever the machine or cgroup has available. */
  readonly memoryBytesMax: number
  /** FN_HOT_START_TIMEOUT_MSECS. */
  readonly startTimeoutMs: number
  /** Instances that start at the same time on this node; 0 = twice the number of cpus. */
  readonly startsMax: number
  /** Running, sandboxed runtimes that wait for a bundle. 0 turns them off. */
  readonly spareRuntimes: number
  readonly tmpBytesMax: number
  /** These two are the limits of a container. */
  readonly pidsMax: number
  readonly openFilesMax: number
  readonly processLimits: ProcessLimitsConfig
  /** Further paths of the host that instances can read at level `namespaces`. */
  readonly sharedPaths: readonly string[]
  /** Refuse to run functions with less than `namespaces` isolation. */
  readonly isIsolationRequired: boolean
}

export interface ConfigFlags extends AdminFlags, ClusterFlags, TlsFlags, VirtualIpFlags {
  readonly listen?: string
  readonly data?: string
  readonly auth?: boolean
  readonly logLevel?: string
  readonly logFormat?: string
}

export interface InvalidConfig {
  readonly ok: false
  readonly errors: readonly string[]
}

export type ConfigResult = { readonly ok: true; readonly config: Config } | InvalidConfig

export function readConfig(flags: ConfigFlags, env: Env): ConfigResult {
  const read = new Reader(withIronVariables(env))
  const port = read.text('FN_PORT')
  const acme = readAcme(read, flags)
  const fallbackListen = port !== '' || acme !== undefined ? `0.0.0.0:${port || 443}` : undefined
  const listenText = flags.listen ?? read.text('FND_LISTEN', fallbackListen)
  const listen = parseListen(listenText)
  if (listen === undefined) {
    read.errors.push(`--listen: "${listenText}" is not host:port, for example 127.0.0.1:8080`)
  }
  const isAuthOff = flags.auth === false || read.flag('FND_NO_AUTH')
  if (isAuthOff && listen !== undefined && !isLoopback(listen.host)) {
    read.errors.push(
      `--no-auth is allowed on loopback only; listen on 127.0.0.1:${listen.port}, or remove the flag`,
    )
  }
  const format = flags.logFormat ?? read.text('FND_LOG_FORMAT')
  const formats = { json: 'json', text: 'pretty', pretty: 'pretty', auto: 'auto' } as const
  if (!(format in formats)) {
    read.errors.push(`--log-format: "${format}" is not one of json, pretty, auto`)
  }
  const named = flags.logLevel ?? read.text('FND_LOG_LEVEL')
  // Fn's logger has two names of its own.
  const fnLevels: Record<string, string> = { warning: 'warn', panic: 'fatal' }
  const level = fnLevels[named.toLowerCase()] ?? named.toLowerCase()
  const levels = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent']
  if (!levels.includes(level)) {
    read.errors.push(`--log-level: "${level}" is not one of ${levels.join(', ')}`)
  }
  const tls = readTls(read, flags, { acme, host: listen?.host ?? '' })
  // The peer port follows the HTTP port, except that it stays 8081 when HTTPS uses 443.
  const beforePeers = tls !== undefined && listen?.port === 443 ? { ...listen, port: 8080 } : listen
  const cluster = readCluster(read, flags, beforePeers)
  const redis = readRedis(read)
  if (redis.listen !== undefined && !isLoopback(redis.listen.host) && tls === undefined) {
    read.errors.push(
      'FND_REDIS_LISTEN: an address other than loopback needs --tls-cert or --acme; ' +
        `for this machine only, write 127.0.0.1:${redis.listen.port}`,
    )
  }
  const publicUrl = readPublicUrl(read, listen?.port === 443 ? acme?.names[0] : undefined)
  const dataDir = resolve(flags.data ?? read.text('FND_DATA'))
  const config: Omit<Config, 'warnings'> = {
    host: listen?.host ?? '0.0.0.0',
    port: listen?.port ?? 8080,
    tls,
    admin: readAdmin(read, flags, { port: listen?.port, publicUrl, isAuthOff }),
    dataDir,
    stateDir: userDir('state', env),
    isDevelopment: false,
    allowHost: readAllowHost(read),
    isAuthOff,
    safeMode: readSafeMode(read),
    publicUrl,
    domain: readDomain(read),
    log: { level, format: formats[format as keyof typeof formats] ?? 'auto' },
    logs: readLogs(read),
    cors: readCors(read),
    proxies: readProxies(read),
    limits: readLimits(read),
    queue: readQueue(read),
    audit: readAudit(read),
    redis,
    exec: readExec(read, dataDir),
    tracing: readTracing(read),
    legacy: readLegacy(read),
    docker: readDocker(read, homeFrom(env)),
    cluster,
    virtualIp: readVirtualIp(read, flags, env, { host: listen?.host ?? '::', cluster }),
  }
  const unknown = unknownVariables(env)
  // A misspelt variable may be the cause of an error.
  if (read.errors.length > 0) return { ok: false, errors: [...read.errors, ...unknown] }
  const warnings = [...unknown, ...ignoredVariables(env)]
  return { ok: true, config: Object.freeze({ ...config, warnings }) }
}

function readAllowHost(read: Reader): string {
  const text = read.list('FND_ALLOW_HOST').join()
  const stored = text && hostTargets.parse(text)
  if (stored === undefined)
    read.errors.push(`FND_ALLOW_HOST: "${text}" is not ${hostTargets.range}`)
  return stored ?? ''
}

const safeModes = ['auto', 'on', 'off'] as const

function readSafeMode(read: Reader): Config['safeMode'] {
  const text = read.text('FND_SAFE_MODE')
  const mode = safeModes.find(one => one === text.toLowerCase())
  if (mode === undefined) read.errors.push(`FND_SAFE_MODE: "${text}" is not auto, on or off`)
  return mode ?? 'auto'
}

function readDomain(read: Reader): string {
  const domain = read.text('FND_DOMAIN').toLowerCase().replace(/\.$/, '')
  // Two labels of 63 characters must fit in front of it.
  if (!isHostName(`${'x.'.repeat(64)}${domain}`)) {
    read.errors.push(
      `FND_DOMAIN: "${domain}" is not a domain such as apps.example.com, of at most 125 characters`,
    )
  }
  return domain
}

function readPublicUrl(read: Reader, tlsHost: string | undefined): string {
  const text = read.text('FND_PUBLIC_URL', tlsHost ? `https://${tlsHost}` : '')
  if (text !== '' && !(/^https?:\/\//i.test(text) && URL.canParse(text))) {
    read.errors.push(`FND_PUBLIC_URL: "${text}" is not a URL such as https://fn.example.com`)
  }
  return text.replace(/\/+$/, '')
}

export interface ClientConfig {
  /** Has no trailing slash. */
  readonly url: string
  readonly isUrlGiven: boolean
  /** PEM of the CAs to trust instead of the system's, or `''`. */
  readonly ca: string
  readonly token: string | undefined
  /** Tokens may go to other machines over plain HTTP. */
  readonly allowsHttp?: boolean
  /** Directories that may hold the server's `admin.token`, most likely first. */
  readonly dataDirs: readonly string[]
  /** `FND_DATA`, which selects the server unless a URL or a context does. */
  readonly dataDir?: string
  /** No server runs on `dataDir`, so a request must not go to `url`. */
  readonly hasNoServer?: boolean
  readonly stateDir: string
  /** The context whose URL this is. A `token` above takes precedence over its own. */
  readonly context?: {
    readonly name: string
    readonly token: string | undefined
    /** The URL was given, and is also that of this context. */
    readonly isImplied?: boolean
  }
}

export interface ClientFlags {
  readonly url?: string
  readonly token?: string
}

export type ClientConfigResult =
  { readonly ok: true; readonly config: ClientConfig } | InvalidConfig

/** The flags and variables of commands that talk to a server. contexts.ts adds the context. */
export function readClientConfig(flags: ClientFlags, env: Env): ClientConfigResult {
  const read = new Reader(env)
  const given = flags.url ?? (read.text('FND_URL', '') || undefined)
  const text = given ?? defaultOf('FND_URL')
  const full = /^[a-z]+:\/\//i.test(text) ? text : `http://${text}`
  const url = URL.canParse(full) ? new URL(full) : undefined
  if (url === undefined || !/^https?:$/.test(url.protocol)) {
    read.errors.push(`--url: "${text}" is not a URL such as http://127.0.0.1:8080`)
  }
  const token = flags.token ?? read.text('FND_TOKEN')
  const dataDir = read.text('FND_DATA', '')
  const ca = readCaCertificates(read, 'FND_CA')
  const allowsHttp = read.flag('FND_ALLOW_HTTP')
  if (read.errors.length > 0 || url === undefined) return { ok: false, errors: read.errors }
  // Fn's client accepts a base URL that ends in an API version, so strip that.
  const path = url.pathname.replace(/\/+$/, '').replace(/\/v[12]$/, '')
  return {
    ok: true,
    config: {
      url: `${url.origin}${path}`,
      isUrlGiven: given !== undefined,
      ca,
      token: token === '' ? undefined : token,
      allowsHttp,
      dataDirs: [...(dataDir === '' ? [] : [resolve(dataDir)]), resolve(defaultOf('FND_DATA'))],
      ...(dataDir !== '' && { dataDir: resolve(dataDir) }),
      stateDir: userDir('state', env),
    },
  }
}

function readLimits(read: Reader): Limits {
  const idleMs = read.durationMs('FND_HTTP_IDLE_TIMEOUT')
  return {
    requestBytesMax: read.size('FND_MAX_REQUEST_SIZE'),
    bufferBytes: read.size('FND_MAX_BUFFERS', { fallback: 0, min: 16 * mebibyte }),
    requestHeaderBytesMax: read.size('FND_MAX_REQUEST_HEADER_SIZE', { min: 1024 }),
    adminBodyBytesMax: read.size('FND_MAX_ADMIN_BODY_SIZE', { min: 1 }),
    bundleBytesMax: read.size('FND_MAX_BUNDLE_SIZE'),
    responseBytesMax: read.size('FND_MAX_RESPONSE_SIZE'),
    // In Fn, 0 means no limit. fnd always has one, to bound its memory.
    responseHeaderBytesMax:
      read.size('FND_MAX_HDR_RESPONSE_SIZE') || defaultBytes('FND_MAX_HDR_RESPONSE_SIZE'),
    callLogBytesMax: read.size('FND_MAX_LOG_SIZE_BYTES'),
    logBytesMax: read.size('FND_LOG_MEMORY_BYTES'),
    historyBytesMax: read.size('FND_HISTORY_MAX_BYTES', { min: mebibyte }),
    waitingPerFnMax: read.count('FND_MAX_WAITING_PER_FN', { min: 1 }),
    waitingMax: read.count('FND_MAX_WAITING', { min: 1 }),
    waitMs: read.durationMs('FND_WAIT_TIMEOUT'),
    connectionIdleS: idleMs / 1000,
    keepAliveMs: read.durationMs('FND_HTTP_KEEPALIVE_TIMEOUT', idleMs || undefined),
    drainMs: read.durationMs('FND_DRAIN_TIMEOUT'),
  }
}

function readExec(read: Reader, dataDir: string): ExecConfig {
  return {
    memoryBytesMax: read.size('FND_MAX_TOTAL_MEMORY_BYTES'),
    startTimeoutMs: read.milliseconds('FND_HOT_START_TIMEOUT_MSECS', { min: 1, max: timerMsMax }),
    startsMax: read.count('FND_MAX_STARTS'),
    spareRuntimes: read.count('FND_SPARE_WORKERS', { max: 64 }),
    // The kernel takes 0 for no limit, and rounds up to a page.
    tmpBytesMax: read.size('FND_MAX_TMP_BYTES', { min: 4096 }),
    // Containers keep Fn's defaults. Other values would restart every service at an upgrade.
    pidsMax: read.count('FND_MAX_PIDS', { min: 1, fallback: 50 }),
    // A runtime itself needs eight open files.
    openFilesMax: read.count('FND_MAX_OPEN_FILES', { min: 16, fallback: 350 }),
    processLimits: readProcessLimits(read),
    sharedPaths: readSharedPaths(read, dataDir),
    isIsolationRequired: read.flag('FND_REQUIRE_ISOLATION'),
  }
}
