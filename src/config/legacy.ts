/** Settings for compatibility with Fn 0.3 and IronFunctions, and their environment variables. */

import type { Dialect } from '../model/settings/settings.ts'
import { type Env, Reader } from './reader.ts'

export interface LegacyConfig {
  /** If undefined, the dialect is detected for each API v1 request. */
  readonly dialect: Dialect | undefined
  /** The key of the JWTs that authorise requests to `/v1`; `''` for none. */
  readonly jwtKey: string
  readonly hasMetricLines: boolean
}

/** Why a variable has no effect → the variables. */
export const ignoredByReason: Readonly<Record<string, string>> = {
  'the database is built in; copy the old one with `fnd import`':
    'DB_URL FN_DB_URL FN_DS_DB_PING_MAX_RETRIES FN_LOGSTORE_URL',
  'the queue is built in': 'MQ_URL FN_MQ_URL FN_ASYNC_CHEW_POLL_MSECS FN_EXECUTION_HEADROOM',
  'every node is API, balancer and runner; add nodes with --join':
    'API_URL FN_NODE_TYPE FN_GRPC_PORT FN_RUNNER_API_URL FN_RUNNER_ADDRESSES FN_PLACER',
  'the log goes to stderr, and the output of functions to `fnd logs`':
    'FN_LOG_DEST FN_LOG_PREFIX FN_RID_HEADER FN_DISABLE_DEBUG_USER_LOGS',
  'traces are exported over OTLP; set OTEL_EXPORTER_OTLP_ENDPOINT': 'FN_ZIPKIN_URL FN_JAEGER_URL',
  '/metrics covers only the fnd process': 'FN_PROCESS_COLLECTOR_LIST',
  'see FND_HTTP_IDLE_TIMEOUT':
    'FN_REQUEST_BODY_READ_TIMEOUT FN_REQUEST_HEADER_READ_TIMEOUT FN_RESPONSE_WRITE_TIMEOUT',
  'instances start and stop on demand, without polling':
    'FN_HOT_POLL_MSECS FN_HOT_LAUNCHER_TIMEOUT_MSECS FN_EJECT_IDLE_MSECS',
  'calls are limited by memory only; see FND_WAIT_TIMEOUT':
    'FN_MAX_TOTAL_CPU_MCPUS FN_ENABLE_NB_RESOURCE_TRACKER',
  'see FND_NETWORK_POOL_SIZE':
    'FN_EXPERIMENTAL_PREFORK_POOL_SIZE FN_EXPERIMENTAL_PREFORK_IMAGE FN_EXPERIMENTAL_PREFORK_CMD ' +
    'FN_EXPERIMENTAL_PREFORK_USE_ONCE FN_EXPERIMENTAL_PREFORK_NETWORKS',
  'fnd mounts the socket directories itself': 'FN_IOFS_TMPFS FN_IOFS_OPTS',
  'fnd opens no debugger port': 'FN_LOCAL_DEBUG FN_LOCAL_DEBUG_PORT',
}

/** Reads only the JWT key, for `fnd import`. */
export function readJwtKey(env: Env): { key: string; errors: readonly string[] } {
  const read = new Reader(env)
  return { key: read.text('FND_JWT_AUTH_KEY'), errors: read.errors }
}

export function readLegacy(read: Reader): LegacyConfig {
  const jwtKey = read.text('FND_JWT_AUTH_KEY')
  const dialect = read.text('FND_V1_DIALECT', jwtKey === '' ? undefined : 'iron')
  const isFixed = dialect === 'fn' || dialect === 'iron'
  if (!isFixed && dialect !== 'auto') {
    read.errors.push(`FND_V1_DIALECT: "${dialect}" is not one of auto, fn, iron`)
  }
  const hasMetricLines = read.flag('FND_LOG_METRICS')
  return { dialect: isFixed ? dialect : undefined, jwtKey, hasMetricLines }
}

/** Returns a warning for each variable of Fn or IronFunctions that is set and has no effect. */
export function ignoredVariables(env: Env): string[] {
  return Object.entries(ignoredByReason).flatMap(([why, names]) =>
    names
      .split(' ')
      .filter(name => env[name] || env[`${name}_FILE`])
      .map(name => `${name} has no effect: ${why}`),
  )
}

/** Other programs use these names too, so a value that IronFunctions would reject is ignored. */
const ironVariables = {
  PORT: /^\d{1,5}$/,
  LOG_LEVEL: /^(debug|info|warn|warning|error|fatal|panic)$/i,
  DOCKER_AUTH: /^\s*\[/,
}

/** The environment with IronFunctions' variables under Fn's names, where those are not set. */
export function withIronVariables(env: Env): Env {
  const renamed = Object.entries(ironVariables)
    .filter(([name, form]) => form.test(env[name] ?? ''))
    .map(([name]) => [`FN_${name}`, env[name]] as const)
    .filter(([name]) => !env[name] && !env[`${name}_FILE`])
  return { ...env, ...Object.fromEntries(renamed) }
}
