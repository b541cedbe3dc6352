/** Verifies a token with its server, and stores it. */

import { CliError } from '../../../base/cli-error.ts'
import { isLoopback } from '../../../base/parse/address.ts'
import { withLineFeeds } from '../../../base/text.ts'
import {
  type Context,
  type Contexts,
  configOf,
  localContext,
  readContexts,
  writeContexts,
} from '../../../config/client/contexts.ts'
import { readSecret } from '../../apps/secrets.ts'
import { FndClient } from '../../client.ts'
import { isExposed, plainHttpError } from '../../connection/token-fetch.ts'
import { readTextFile } from '../../env-file.ts'
import type { Session } from '../../session.ts'

export interface LoginOptions {
  readonly name?: string
  readonly caFile?: string
  readonly allowHttp?: boolean
}

type Identity = Pick<Context, 'role' | 'app' | 'expires_at'>

export async function login(session: Session, text: string, options: LoginOptions): Promise<void> {
  const { host, terminal, flags } = session
  const given = configOf({ url: loginUrl(text) }, host.env)
  const { url } = given
  const before = readContexts(host.env)
  const name = contextName(before, url, options.name ?? flags.context)
  const stored = before.contexts.find(one => one.name === name)
  const ca = options.caFile === undefined ? given.ca || stored?.ca : readCa(options.caFile)
  const allowsHttp = Boolean(
    options.allowHttp || stored?.allow_http === true || (given.allowsHttp && isExposed(url)),
  )
  if (isExposed(url)) {
    if (!allowsHttp) throw plainHttpError(url, 'add --allow-http')
    terminal.note(`warning: ${url} is plain HTTP, so others on the network can read the token`)
  }
  const token = (flags.token ?? (await readSecret(session, `token for ${url}`))).trim()
  if (!/^[!-~]+$/.test(token)) {
    const problem = token === '' ? 'no token was given' : 'the token has spaces or is not ASCII'
    throw new CliError('usage', problem, {
      hint: 'enter only the token: at the prompt, on standard input or with --token',
    })
  }
  const config = { ...given, token, ca: ca ?? '', allowsHttp }
  const identity = await identify(new FndClient(config, host.machine))
  // Another login may have finished while the prompt waited.
  const others = readContexts(host.env).contexts.filter(one => one.name !== name)
  const contexts = [
    ...others,
    { name, url, token, ca, allow_http: allowsHttp || undefined, ...identity },
  ]
  await writeContexts(host.env, { current: name, contexts })
  const { role, app, expires_at } = identity
  const access = [role, app && `for app ${app}`, expires_at && `until ${expires_at}`]
    .filter(Boolean)
    .join(' ')
  await session.print(
    { name, url, ...identity },
    () => `logged in to ${url} with role ${access}\nthe current context is ${name}`,
  )
}

function isOnLoopback(url: string): boolean {
  return isLoopback(new URL(url).hostname.replace(/^\[|\]$/g, ''))
}

/** Without a scheme, a token goes to another machine only over HTTPS. */
export function loginUrl(text: string): string {
  const full = text.includes('://') ? text : `http://${text}`
  if (!/^https?:\/\//i.test(full) || !URL.canParse(full)) {
    throw new CliError('usage', `"${text}" is not a URL such as https://fn.example.com`)
  }
  return full === text || isOnLoopback(full) ? full : `https://${text}`
}

/** A name never moves to another server, because scripts and habits rely on it. */
export function contextName(all: Contexts, url: string, given: string | undefined): string {
  const same = all.contexts.filter(one => one.url === url)
  const known = same.find(one => one.name === all.current) ?? same[0]
  const name = given ?? known?.name ?? new URL(url).host
  if (name === localContext || !/^[\w[][\w.:@[\]-]{0,259}$/.test(name)) {
    throw new CliError('usage', `"${name}" cannot name a context`, {
      hint: `pass --name with letters, digits and _.:@-, other than ${localContext}`,
    })
  }
  const other = all.contexts.find(one => one.name === name && one.url !== url)
  if (other === undefined) return name
  throw new CliError('usage', `the context ${name} is for ${other.url}`, {
    hint: `choose another --name, or first run: fnd context remove ${name}`,
  })
}

function readCa(path: string): string {
  // The file may hold a private key too, which must not be copied.
  const found = withLineFeeds(readTextFile(path)).match(
    /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g,
  )
  if (found !== null) return found.join('\n')
  throw new CliError('usage', `${path} holds no certificate in PEM format`)
}

async function identify(client: FndClient): Promise<Identity> {
  const notFnd = new CliError('failed', `${client.url} does not respond like an fnd server`, {
    hint: 'check the URL; if the admin API has an address of its own, log in there',
  })
  const response = await client.open('GET /fnd/v1/whoami')
  if (response.status === 404) throw notFnd
  if (response.status === 401) {
    const { message } = await client.failure(response)
    throw new CliError('unauthorized', `cannot log in to ${client.url}: ${message}`, {
      hint: 'an admin can create a token with: fnd tokens create',
    })
  }
  if (!response.ok) throw await client.failure(response)
  const found = await response.json().catch(() => Promise.reject(notFnd))
  if (typeof found?.role !== 'string') throw notFnd
  const textOf = (value: unknown) => (typeof value === 'string' && value !== '' ? value : undefined)
  return { role: found.role, app: textOf(found.app), expires_at: textOf(found.expires_at) }
}
