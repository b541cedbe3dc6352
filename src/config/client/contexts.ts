/** The servers that a user has logged in to, and which of them a command talks to. */

import { chmodSync, mkdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { ignoreCodes } from '../../base/errors.ts'
import { writePrivateFile } from '../../base/files/fsync.ts'
import { decodeText } from '../../base/text.ts'
import { type ClientConfig, type ClientFlags, readClientConfig } from '../config.ts'
import { type Env, isSet, Reader } from '../reader.ts'
import { namesOf } from '../variables.ts'
import { userDir } from './user-dirs.ts'

export interface Context {
  readonly name: string
  readonly url: string
  /** Absent after `fnd logout`. */
  readonly token?: string | undefined
  /** PEM of a private CA. */
  readonly ca?: string | undefined
  /** The user has allowed the token to go over plain HTTP. */
  readonly allow_http?: boolean | undefined
  /** What the server said about the token at login. */
  readonly role?: string | undefined
  readonly app?: string | undefined
  readonly expires_at?: string | undefined
}

export interface Contexts {
  readonly current?: string | undefined
  readonly contexts: readonly Context[]
}

/** Stands for no context: the server on this machine. */
export const localContext = 'local'

function contextsPath(env: Env): string {
  return join(userDir('config', env), 'contexts.json')
}

/** Throws `CliError` for a damaged file, because ignoring it would select another server. */
export function readContexts(env: Env): Contexts {
  const path = contextsPath(env)
  // After su, HOME may still be that of another user.
  const bytes = ignoreCodes(['ENOENT', 'ENOTDIR', 'EACCES'], () => readFileSync(path))
  if (bytes === undefined) return { contexts: [] }
  const found = parseContexts(bytes)
  if (found !== undefined) return found
  throw new CliError('usage', `${path} is damaged`, {
    hint: 'correct it, or delete it and run fnd login again',
  })
}

/** The parser's message is dropped, because it may quote a token. */
function parseContexts(bytes: Buffer): Contexts | undefined {
  try {
    const found = JSON.parse(decodeText(bytes)) as Contexts
    const isValid = ({ name, url, token = '', ca = '' }: Context) =>
      [name, url, token, ca].every(one => typeof one === 'string') && URL.canParse(url)
    return found.contexts.every(isValid) ? found : undefined
  } catch {
    return undefined
  }
}

export async function writeContexts(env: Env, contexts: Contexts): Promise<void> {
  const path = contextsPath(env)
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
  chmodSync(dirname(path), 0o700)
  await writePrivateFile(path, `${JSON.stringify(contexts, null, 2)}\n`)
}

export function requireContext({ contexts }: Contexts, name: string): Context {
  const found = contexts.find(one => one.name === name)
  if (found !== undefined) return found
  const names = [...contexts.map(one => one.name), localContext].join(', ')
  throw new CliError('usage', `there is no context ${name}`, {
    hint: `there are: ${names}; add one with: fnd login <url>`,
  })
}

export interface ContextFlags extends ClientFlags {
  readonly context?: string
}

/** The variable that makes commands pass over the current context, if one is set. */
export function overridingVariable(env: Env): string | undefined {
  const names = [...namesOf('FND_URL'), 'FND_CONTEXT', 'FND_DATA']
  return names.find(name => isSet(env, name))
}

/**
 * The settings of a command, with its context. Flags come before variables, and variables before
 * the current context. `stored` is called only if a context can matter. Throws `CliError`.
 */
export function selectServer(
  flags: ContextFlags,
  env: Env,
  stored = () => readContexts(env),
): ClientConfig {
  const fromEnv = flags.url === undefined ? new Reader(env).text('FND_CONTEXT') : ''
  const named = flags.context ?? (fromEnv || undefined)
  const given = configOf(flags, env)
  if (named === undefined) {
    if (given.isUrlGiven) return withStoredLogin(given, stored)
    if (overridingVariable(env) !== undefined) return given
    const all = stored()
    return all.current === undefined ? given : inContext(given, requireContext(all, all.current))
  }
  const context = named === localContext ? undefined : requireContext(stored(), named)
  if (!given.isUrlGiven || given.url === context?.url) return inContext(given, context)
  if (flags.context !== undefined && flags.url === undefined) {
    // The variables describe the other server, so its token and CA do not apply either.
    const own = Object.entries(env).filter(([name]) => !/^FND?_(API_URL|URL|TOKEN|CA)/.test(name))
    return inContext(configOf(flags, Object.fromEntries(own)), context)
  }
  if (context === undefined) return given
  const [first, second] = flags.context ? ['--context', '--url'] : ['FND_CONTEXT', 'FND_URL']
  throw new CliError('usage', `${first} selects ${context.url}, but ${second} is ${given.url}`, {
    hint: 'give only one of them',
  })
}

export function configOf(flags: ClientFlags, env: Env): ClientConfig {
  const read = readClientConfig(flags, env)
  if (read.ok) return read.config
  throw new CliError('usage', read.errors.join('\n'))
}

function inContext(given: ClientConfig, context: Context | undefined): ClientConfig {
  if (context === undefined) return given
  const { name, url, token } = context
  return { ...withTrustOf(context, given), url, isUrlGiven: true, context: { name, token } }
}

function withTrustOf({ ca = '', allow_http }: Context, given: ClientConfig): ClientConfig {
  return { ...given, ca: given.ca || ca, allowsHttp: given.allowsHttp || allow_http === true }
}

/** A URL without a token gets the login for exactly that URL, unless there are several. */
function withStoredLogin(given: ClientConfig, stored: () => Contexts): ClientConfig {
  if (given.token !== undefined) return given
  let all: Contexts
  try {
    all = stored()
  } catch (error) {
    // The URL is certain, and a script that gives one must not depend on this file.
    if (error instanceof CliError) return given
    throw error
  }
  const same = all.contexts.filter(one => one.url === given.url && one.token !== undefined)
  const context = same.length === 1 ? same[0] : same.find(one => one.name === all.current)
  if (context === undefined) return given
  const { name, token } = context
  return { ...withTrustOf(context, given), context: { name, token, isImplied: true } }
}
