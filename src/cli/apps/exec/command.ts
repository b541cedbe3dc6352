/** `fnd exec` and `fnd enter`: run a command on the server, connected to this process's streams. */
import { CliError, CommandExit } from '../../../base/cli-error.ts'
import { userPattern } from '../../../model/images/user.ts'
import type { ExecEvent, ExecRequest } from '../../../wire/exec.ts'
import type { RouteResponse } from '../../client.ts'
import { fnArgumentHelp } from '../../flags/options.ts'
import { requireFn } from '../../objects.ts'
import type { CliCommand, Session } from '../../session.ts'
import { Input, windowSize } from './input.ts'

/** The server sends an empty line every few seconds. */
const silenceMsMax = 60_000

export function addExec(program: CliCommand): void {
  program
    .command('exec')
    .description("run a one-off command with a service's code, config and secrets")
    .usage('[options] <app/fn> -- <command...>')
    .argument('<app/fn>', fnArgumentHelp)
    .argument('<command...>', 'a program and its arguments, or one quoted shell command line')
    .example('fnd exec shop/web -- sh', 'a shell in a new sandbox')
    .example('fnd exec shop/web -- node import.js < rows.csv', 'a script that reads a local file')
    .example("fnd exec shop/web -- 'pg_dump $DATABASE_URL' > dump.sql", 'variables of the service')
    .run(exec)
}

export function addEnter(program: CliCommand): void {
  program
    .command('enter')
    .description("run a command or a shell in a service's running container")
    .usage('[options] <app/service> [-- <command...>]')
    .argument('<app/service>', 'a service that runs from an image')
    .argument(
      '[command...]',
      'a program and its arguments, or one quoted shell command line (default: a shell)',
    )
    .option('-u, --user <user>', "name or id, optionally with :group (default: the container's)")
    .option('-w, --workdir <dir>', "absolute path to run in (default: the container's)")
    .example('fnd enter shop/db', 'a shell')
    .example('fnd enter shop/db -- psql -U postgres', 'a client that connects to localhost')
    .example('fnd enter shop/db -- pg_dump -U postgres > shop.sql', 'a dump to a local file')
    .example('fnd enter forge/gitea -u git -- gitea admin user list', 'as another user')
    .run(enter)
}

async function exec(session: Session, name: string, command: readonly string[]): Promise<void> {
  const { client } = session
  const { fn } = await requireFn(client, name)
  const body = { command, terminal: terminalOf(session) }
  const response = await client.open('POST /fnd/v1/fns/:fn_id/exec', { fn_id: fn.id, body })
  await follow(session, { verb: 'exec', name, fnId: fn.id }, response)
}

async function enter(
  session: Session,
  name: string,
  command: readonly string[],
  { user, workdir }: { readonly user?: string; readonly workdir?: string },
): Promise<void> {
  const { client } = session
  if (user !== undefined && !new RegExp(userPattern).test(user)) {
    throw new CliError('usage', `"${user}" is not a user`, {
      hint: 'write a name or an id, optionally with a group, as in: --user 1000:1000',
    })
  }
  if (workdir?.startsWith('/') === false) {
    throw new CliError('usage', `"${workdir}" is not an absolute path`, {
      hint: 'name the folder as the container sees it, as in: --workdir /app',
    })
  }
  const { fn } = await requireFn(client, name)
  const body = { command, user, workdir, terminal: terminalOf(session) }
  const response = await client.open('POST /fnd/v1/fns/:fn_id/enter', { fn_id: fn.id, body })
  await follow(session, { verb: 'enter', name, fnId: fn.id }, response)
}

/** Undefined if any stream is redirected, because a terminal would change the bytes. */
function terminalOf({ terminal, host }: Session): ExecRequest['terminal'] {
  const hasTerminal = terminal.isInTty && terminal.isOutTty && terminal.isErrTty
  const type = host.env.TERM
  return hasTerminal ? { ...windowSize(), ...(type !== undefined && { type }) } : undefined
}

/** Connects the command to this process, and throws its exit code. */
async function follow(
  session: Session,
  { verb, name, fnId }: Readonly<Record<'verb' | 'name' | 'fnId', string>>,
  response: RouteResponse<`POST /fnd/v1/fns/:fn_id/${'exec' | 'enter'}`>,
): Promise<never> {
  const { client, terminal } = session
  if (!response.ok || response.body === null) throw await client.failure(response)
  using input = new Input(client, terminalOf(session) !== undefined)
  for await (const line of response.lines(untilLost(response.body, input.refused))) {
    if (line.event === 'started') input.sendTo({ fn_id: fnId, exec_id: line.id })
    else if (line.event === 'failed') throw new CliError('failed', line.message)
    else if (line.event === 'exit') throw new CommandExit(line.code, exitNoteOf(line, name))
    else await terminal.write(Buffer.from(line.data, 'base64'), line.event)
  }
  const unless = verb === 'enter' ? '; if fnd has crashed, it runs on until fnd is back' : ''
  throw (
    (await input.refusal()) ??
    new CliError('unreachable', `the connection was lost, which stops the command${unless}`, {
      hint: 'check how far it got before you run it again',
    })
  )
}

function exitNoteOf(exit: Extract<ExecEvent, { event: 'exit' }>, name: string): string {
  if (exit.out_of_memory) return "the command ran out of memory; raise the service's --memory"
  if (!exit.can_enter) return ''
  return `hint: this ran in a new container. To reach the service's processes, sockets and localhost, use: fnd enter ${name} -- <command>`
}

/** Ends when the stream breaks or falls silent, or when `signal` fires. */
async function* untilLost(body: ReadableStream<Uint8Array>, signal: AbortSignal) {
  const reader = body.getReader()
  const cancel = () => void reader.cancel().catch(() => undefined)
  signal.addEventListener('abort', cancel)
  for (;;) {
    const timer = setTimeout(cancel, silenceMsMax)
    const { value } = await reader.read().catch(() => ({ value: undefined }))
    clearTimeout(timer)
    if (value === undefined) return
    yield value
  }
}
