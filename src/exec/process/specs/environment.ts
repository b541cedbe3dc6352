/** The environment variables with which programs and runtimes start. */

import { shellQuote } from '../../../base/text.ts'
import type { Manifest } from '../../../model/manifests/manifest.ts'
import { preloadFlag } from '../../../runtime/fixes/names.ts'

export type Env = Readonly<Record<string, string>>

/** Defaults that a function's config can override. */
export const baseEnv = {
  PATH: '/usr/local/bin:/usr/bin:/bin:/usr/local/sbin:/usr/sbin:/sbin',
  HOME: '/tmp',
  TMPDIR: '/tmp',
  LANG: 'C.UTF-8',
} as const

export const programEnv = { ...baseEnv, PORT: '8080' } as const

/**
 * The defaults for modules add what production code expects, and what makes `process.execPath` a
 * JavaScript runtime for the processes that it starts.
 */
export const moduleEnv = { ...programEnv, NODE_ENV: 'production', BUN_BE_BUN: '1' } as const

/** Bun's environment while it starts; the function's own replaces it. */
export const runtimeEnv = {
  BUN_RUNTIME_TRANSPILER_CACHE_PATH: '0',
  // By default only 256 calls of `fetch` wait for a response, and the others are not sent yet.
  BUN_CONFIG_MAX_HTTP_REQUESTS: '65535',
  // Selects the JSX transform; a function's own variable is set too late for that.
  NODE_ENV: 'production',
  // One thread per core of a large host would use up much of the limit on processes.
  UV_THREADPOOL_SIZE: '8',
}

/** The limit of Bun and Node on the head of a request. */
export const runtimeHeadBytes = 16 * 1024

/**
 * Lifts `runtimeHeadBytes` above fnd's own limit, because fnd adds headers, and may repeat the
 * URL or escape values in JSON. For an FDK, it also prefixes each header.
 */
export function headSizeFlag(requestHeadBytesMax: number): string {
  return `--max-http-header-size=${2 * requestHeadBytesMax + runtimeHeadBytes}`
}

const readAtStart =
  /^(?:NODE_(?:PATH|EXTRA_CA_CERTS)|SSL_CERT_(?:FILE|DIR)|LD_LIBRARY_PATH|BUN_JSC_forceRAMSize)$/
/** Well below the limits of `execve` for one variable, and for all. */
const variableBytesMax = 100_000
const allBytesMax = 1_000_000

/**
 * A spare has started without the function's variables, and setting `process.env` reaches neither
 * the runtime nor addons. Returns the variables for a new process, or undefined if a spare will do.
 */
export function startEnvOf({ nativeEnv }: Pick<Manifest, 'nativeEnv'>, env: Env): Env | undefined {
  if (nativeEnv !== true && !Object.keys(env).some(name => readAtStart.test(name))) return undefined
  let bytes = 0
  const fitting = Object.entries(env).filter(pair => {
    const size = Buffer.byteLength(pair.join('='))
    if (size > variableBytesMax || bytes + size > allBytesMax) return false
    bytes += size
    return true
  })
  return Object.fromEntries(fitting)
}

/** The wrapper for the commands `node` and `bun`, for hosts on which they are not installed. */
export function runtimeScript(fndPath: string, preloadPath: string, variables = ''): string {
  return `#!/bin/sh
${keepPreloadLine(preloadPath)}
BUN_BE_BUN=1 ${variables} exec ${shellQuote(fndPath)} --no-install "$@"
`
}

/** A caller may replace or clear `BUN_OPTIONS`, and the runtime would then lack its fixes. */
export function keepPreloadLine(preloadPath: string): string {
  const flag = shellQuote(preloadFlag(preloadPath))
  return `case $BUN_OPTIONS in *${flag}*) ;; *) export BUN_OPTIONS=${flag}" $BUN_OPTIONS" ;; esac`
}
