/** `fnd exec`: runs a one-off command on the server, connected to this process's streams. */
import { CliError, CommandExit } from '../../../base/cli-error.ts'
import { fnArgumentHelp } from '../../flags/options.ts'
import { requireFn } from '../../objects.ts'
import { isUnknownRoute, tooOldError } from '../../provenance.ts'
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
    .run(run)
}

async function run(session: Session, name: string, command: readonly string[]): Promise<void> {
  const { client, terminal, host } = session
  const { fn } = await requireFn(client, name)
  const hasTerminal = terminal.isInTty && terminal.isOutTty && terminal.isErrTty
  const wanted = hasTerminal ? { ...windowSize(), type: host.env.TERM } : undefined
  const response = await client.open('POST /fnd/v1/fns/:fn_id/exec', {
    fn_id: fn.id,
    body: { command, terminal: wanted },
  })
  if (!response.ok || response.body === null) {
    const failure = await client.failure(response)
    if (!isUnknownRoute(failure)) throw failure
    throw tooOldError(client.url, 'for fnd exec')
  }
  using input = new Input(client, hasTerminal)
  for await (const line of response.lines(untilLost(response.body, input.refused))) {
    if (line.event === 'started') input.sendTo({ fn_id: fn.id, exec_id: line.id })
    else if (line.event === 'failed') throw new CliError('failed', line.message)
    else if (line.event === 'exit') {
      const note = "the command ran out of memory; raise the service's --memory"
      throw new CommandExit(line.code, line.out_of_memory ? note : '')
    } else await terminal.write(Buffer.from(line.data, 'base64'), line.event)
  }
  throw (
    (await input.refusal()) ??
    new CliError('unreachable', 'the connection was lost, which stops the command', {
      hint: 'check how far it got before you run it again',
    })
  )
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
