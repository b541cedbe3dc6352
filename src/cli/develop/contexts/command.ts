/** `fnd login`, `fnd logout` and `fnd context`. */
import { CliError } from '../../../base/cli-error.ts'
import {
  localContext,
  overridingVariable,
  readContexts,
  requireContext,
  writeContexts,
} from '../../../config/client/contexts.ts'
import { printTable } from '../../output/table.ts'
import type { CliCommand, Session } from '../../session.ts'
import type { LoginOptions } from './login.ts'

export function addContexts(program: CliCommand): void {
  program
    .command('login')
    .description("store a server's token as a context, and make that the current one")
    .argument('<url>', 'server URL; the token comes from a prompt, standard input or --token')
    .option('--name <name>', "name of the context (default: the URL's host)")
    .option('--ca-file <file>', 'certificate of a private CA to trust (env: FND_CA_FILE)')
    .option('--allow-http', 'let this context send its token over plain HTTP (env: FND_ALLOW_HTTP)')
    .example('fnd login https://fn.example.com --name prod', 'prompt for the token')
    .example('fnd login https://10.0.0.1 --ca-file ca.pem < token', 'with a private CA')
    .example('fnd login http://10.0.0.1:8080 --allow-http', 'on a network that you trust')
    .run(async (session, url: string, options: LoginOptions) => {
      await (await import('./login.ts')).login(session, url, options)
      warnOfOverride(session)
    })
  program
    .command('logout')
    .description('delete the stored token of a context')
    .argument('[context]', 'name of the context (default: the one in use)')
    .example('fnd logout prod', 'the token stays valid on the server')
    .run(logOut)
  addContext(program)
}

function addContext(program: CliCommand): void {
  const group = program
    .command('context')
    .alias('contexts')
    .description('list the servers that you logged in to, and switch between them')
    .example('fnd context', 'list them; * marks the current one')
    .example('fnd deploy --context staging', 'use another for one command')
  group
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list the contexts, without their tokens')
    .example('fnd context list --json', 'for scripts')
    .run(listContexts)
  group
    .command('use')
    .description('make a context the current one')
    .argument('<context>', `name of the context, or ${localContext} for none`)
    .example('fnd context use prod', 'commands go to that server')
    .example(`fnd context use ${localContext}`, 'commands go to the server on this machine')
    .run(useContext)
  group
    .command('remove')
    .alias('rm')
    .description('remove a context with its token')
    .argument('<context>', 'name of the context')
    .example('fnd context remove staging', 'forget that server')
    .run(removeContext)
}

async function listContexts(session: Session): Promise<void> {
  const { current, contexts } = readContexts(session.host.env)
  const items = contexts.map(({ name, url, token, role, app, expires_at }) => {
    const state = { current: name === current, logged_in: token !== undefined }
    return { name, url, ...state, role, app, expires_at }
  })
  const rows = items.map(one => [
    one.current ? '*' : '',
    one.name,
    one.url,
    one.logged_in ? (one.role ?? '-') : 'logged out',
    one.app ?? '-',
    one.expires_at ?? '-',
  ])
  const empty = 'no contexts; add one with: fnd login <url>'
  await printTable(session, items, ['', 'NAME', 'URL', 'ROLE', 'APP', 'EXPIRES'], rows, empty)
  if (current !== undefined) warnOfOverride(session)
}

async function useContext(session: Session, name: string): Promise<void> {
  const all = readContexts(session.host.env)
  const context = name === localContext ? undefined : requireContext(all, name)
  await writeContexts(session.host.env, { ...all, current: context?.name })
  await session.print({ name, url: context?.url ?? null }, () =>
    context === undefined ? noContext : `the current context is ${name} (${context.url})`,
  )
  warnOfOverride(session)
}

const noContext = 'no context is current; commands go to the server on this machine'

async function removeContext(session: Session, name: string): Promise<void> {
  const all = readContexts(session.host.env)
  const removed = requireContext(all, name)
  const isCurrent = all.current === name
  await writeContexts(session.host.env, {
    current: isCurrent ? undefined : all.current,
    contexts: all.contexts.filter(one => one !== removed),
  })
  await session.print(
    { removed: name },
    () => `removed ${name}${isCurrent ? `\n${noContext}` : ''}`,
  )
}

/** The context stays current, so that the next deploy fails instead of reaching another server. */
async function logOut(session: Session, given: string | undefined): Promise<void> {
  const all = readContexts(session.host.env)
  const wanted = given ?? session.config.context?.name
  if (wanted === undefined) {
    throw new CliError('usage', 'no context is in use', { hint: 'name one; see: fnd context' })
  }
  const { name, url, ca, allow_http } = requireContext(all, wanted)
  const contexts = all.contexts.map(one =>
    one.name === name ? { name, url, ca, allow_http } : one,
  )
  await writeContexts(session.host.env, { ...all, contexts })
  await session.print(
    { name, url },
    () => `logged out of ${name} (${url}); the token is deleted here, but not revoked`,
  )
}

function warnOfOverride({ host, terminal }: Session): void {
  const name = overridingVariable(host.env)
  if (name !== undefined)
    terminal.note(`warning: ${name} is set, and overrides the current context`)
}
