import { type Command, InvalidArgumentError, Option } from 'commander'
import { bodyFrom, typed } from './body.ts'
import { messageOf } from './client.ts'
import { CliError, type ExitReason } from './failure.ts'
import { endpointOf, invokeEndpoint, mustFn } from './objects.ts'
import { examples } from './options.ts'
import { type Host, runs, type Session } from './session.ts'

export interface CallOptions {
  readonly data?: string
  readonly header?: Headers
  readonly contentType?: string
}

interface QueueOptions {
  readonly async?: true
  readonly delay?: string
  readonly key?: string
  readonly idempotencyKey?: string
}

function queued(flags: string, description: string): Option {
  return new Option(flags, `${description}; implies --async`).implies({ async: true })
}

export function addCall(program: Command, host: Host): void {
  const command = program
    .command('call')
    .alias('invoke')
    .description('call a function and print its answer')
    .argument('<app/fn>', 'app and function, or the name of a function alone')
    .option('-d, --data <text>', 'what to send: text, @file, or - for standard input')
    .option('-H, --header <header>', 'a header, "Name: value"; repeatable', headerLine)
    .option(
      '--content-type <type>',
      'of the data; default: that of the file, application/json for JSON, else text/plain',
    )
    .option('--async', 'put it into the durable queue, and print its id')
    .addOption(queued('--delay <time>', 'run it later, such as 90s'))
    .addOption(queued('--key <key>', 'calls with the same key run one after the other'))
    .addOption(queued('--idempotency-key <key>', 'the same key within a day is the same call'))
    .action(runs(host, call))
  examples(command, [
    ['fnd call default/hello -d \'{"name":"Ada"}\'', 'send text'],
    ['fnd call default/resize -d @photo.jpg > small.jpg', 'send a file'],
    ['cat big.csv | fnd call default/load', 'send standard input, as it comes'],
    ['fnd call --async shop/mail -d @order.json', 'have it run, whatever dies meanwhile'],
    ['fnd call default/hello --json', 'status, headers, call id and body'],
  ])
}

/** Parser of a repeatable `Name: value`. */
export function headerLine(text: string, before = new Headers()): Headers {
  const colon = text.indexOf(':')
  try {
    if (colon < 1) throw new TypeError('no colon')
    const headers = new Headers(before)
    headers.append(text.slice(0, colon), text.slice(colon + 1).trim())
    return headers
  } catch (cause) {
    if (!(cause instanceof TypeError)) throw cause
    throw new InvalidArgumentError('write "Name: value".')
  }
}

async function call(
  session: Session,
  path: string,
  options: CallOptions & QueueOptions,
): Promise<void> {
  // Looked at first: a missing file is told before the server is asked for anything.
  const body = bodyFrom(session, options.data)
  const { fn } = await mustFn(session.client, path)
  const header = new Headers(options.header)
  const asked = {
    'Fn-Invoke-Type': options.async && 'detached',
    'Fnd-Delay': options.delay,
    'Fnd-Key': options.key,
    'Idempotency-Key': options.idempotencyKey,
  }
  for (const [name, value] of Object.entries(asked)) {
    if (value !== undefined) header.set(name, Buffer.from(value).toString('latin1'))
  }
  await invoke(session, endpointOf(fn, invokeEndpoint) ?? `/invoke/${fn.id}`, body, {
    ...options,
    header,
  })
}

/** Calls and prints the answer; an answer that is none ends the command. */
export async function invoke(
  session: Session,
  target: string,
  given: Bun.BodyInit | undefined,
  options: CallOptions,
): Promise<void> {
  const headers = new Headers(options.header)
  if (options.contentType !== undefined) headers.set('content-type', options.contentType)
  const isTyped = headers.has('content-type')
  const { body, type } = isTyped ? { body: given, type: '' } : await typed(given, options.data)
  if (!isTyped) headers.set('content-type', type)
  const response = await session.client.send(target, {
    method: 'POST',
    headers,
    isPublic: true,
    ...(body === undefined ? {} : { body }),
  })
  const callId = response.headers.get('fn-call-id')
  if (response.status === 202 && headers.has('fn-invoke-type'))
    return printAccepted(session, response)
  if (!response.ok) {
    if (session.isJson) await printAnswer(session, response.clone() as Response)
    throw callFailure(response, callId, await response.text())
  }
  await printAnswer(session, response)
  // Calls by id are answered with 200; what the function itself said stands beside it.
  const status = Number(response.headers.get('fn-http-status') ?? 200)
  if (status >= 400) throw new CliError('failed', `the function answered with status ${status}`)
}

export async function printAnswer(session: Session, response: Response): Promise<void> {
  if (session.isJson) return session.print(await answerJson(response), () => '')
  let lastByte: number | undefined
  for await (const chunk of response.body ?? []) {
    await session.terminal.write(chunk)
    lastByte = chunk.at(-1)
  }
  // The prompt of a shell begins on a line of its own; a pipe gets the answer as it is.
  if (session.terminal.isOutTty && lastByte !== 0x0a) await session.terminal.write('\n')
}

/** Only the id goes to standard output, for `id=$(fnd call --async …)`. */
export async function printAccepted(session: Session, response: Response): Promise<void> {
  const accepted = (await response.json()) as { call_id: string }
  const id = accepted.call_id
  await session.print({ ...accepted, location: response.headers.get('location') }, () => id)
  if (!session.isJson) session.terminal.note(`queued; wait for it with: fnd calls result ${id}`)
}

function callFailure(response: Response, callId: string | null, text: string): CliError {
  const reasons: Record<number, ExitReason> = { 401: 'unauthorized', 404: 'not-found' }
  const message = messageOf(text) || response.statusText
  const id = callId === null ? '' : ` (call ${callId})`
  const retryAfter = response.headers.get('retry-after')
  const hint =
    response.status === 401
      ? 'the app asks for a key; give it with: -H "Fnd-Invoke-Key: <key>"'
      : retryAfter !== null
        ? `try again in ${retryAfter} s`
        : `see what it printed: fnd logs ${callId ?? '<app>/<function>'}`
  return new CliError(reasons[response.status] ?? 'failed', `${response.status} ${message}${id}`, {
    hint,
  })
}

/** What `--json` prints. */
interface AnswerJson {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly call_id: string | null
  readonly body?: string
  /** Instead of `body` where it is not UTF-8. */
  readonly body_base64?: string
}

async function answerJson(response: Response): Promise<AnswerJson> {
  const bytes = await response.bytes()
  const common = {
    status: response.status,
    headers: Object.fromEntries(response.headers),
    call_id: response.headers.get('fn-call-id'),
  }
  try {
    return { ...common, body: new TextDecoder('utf-8', { fatal: true }).decode(bytes) }
  } catch (cause) {
    if (!(cause instanceof TypeError)) throw cause
    return { ...common, body_base64: Buffer.from(bytes).toString('base64') }
  }
}
