import { InvalidArgumentError, Option } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import { explainCallError } from '../../base/format.ts'
import { tryParseJson } from '../../base/parse/json-text.ts'
import { shellWord } from '../../base/shell-word.ts'
import { strictTextOf } from '../../base/text.ts'
import { bodyFrom, detectContentType } from '../body.ts'
import { exitReasonOf, messageOf } from '../connection/server-errors.ts'
import { queueHeaderWarnings } from '../flags/input-warnings.ts'
import { fnArgumentHelp } from '../flags/options.ts'
import { addOwnToken, findCallee, withCallToken } from '../limits/callee.ts'
import type { CliCommand, Session } from '../session.ts'
import { showErrorOutput } from './failure.ts'
import { type RequestOptions, sendTestRequest } from './test-request.ts'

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

function queueOption(flags: string, description: string): Option {
  return new Option(flags, `${description}; implies --async`).implies({ async: true })
}

function requestOption(flags: string, description: string): Option {
  return new Option(flags, description).conflicts('async')
}

export function addCall(program: CliCommand): void {
  program
    .command('call')
    .alias('invoke')
    .description('call a service or function and print its response')
    .argument('<app/fn>', fnArgumentHelp)
    .option('-d, --data <text>', 'request body: text, @file, or - for standard input')
    .option('-H, --header <header>', 'request header, as "Name: value"; repeatable', headerLine)
    .option(
      '--content-type <type>',
      'content type of the body (default: detected from the file name or the data)',
    )
    .addOption(requestOption('-X, --method <method>', 'HTTP method (default: POST)'))
    .addOption(requestOption('--path <path>', "path and query, such as a trigger's (default: /)"))
    .option('--async', 'queue the call and print its id')
    .addOption(queueOption('--delay <duration>', 'run the call after a delay, such as 90s'))
    .addOption(queueOption('--key <key>', 'run calls with the same key one at a time, in order'))
    .addOption(
      queueOption('--idempotency-key <key>', 'queue the call only once per key within a day'),
    )
    .example('fnd call default/hello -d \'{"name":"Ada"}\'', 'send text')
    .example('fnd call default/resize -d @photo.jpg > small.jpg', 'send a file')
    .example("fnd call shop/site -X GET --path '/cart?id=7'", 'request a route')
    .example('cat big.csv | fnd call default/load', 'stream standard input')
    .example('fnd call --async shop/mail -d @order.json', 'queue the call durably')
    .example('fnd call default/hello --json', 'print status, headers, call id and body')
    .run(call)
}

/** Parses a repeatable `Name: value`. */
export function headerLine(text: string, before = new Headers()): Headers {
  const colon = text.indexOf(':')
  try {
    if (colon < 1) throw new TypeError('no colon')
    const headers = new Headers(before)
    headers.append(text.slice(0, colon), text.slice(colon + 1).trim())
    return headers
  } catch (cause) {
    if (!(cause instanceof TypeError)) throw cause
    throw new InvalidArgumentError('Expected "Name: value".')
  }
}

async function call(
  session: Session,
  path: string,
  options: CallOptions & QueueOptions & RequestOptions,
): Promise<void> {
  // The body comes first, so that a missing file is reported before any request is sent.
  const body = bodyFrom(session, options.data)
  if ((options.method ?? options.path) !== undefined) {
    return sendTestRequest(session, path, body, options)
  }
  const callee = await findCallee(session.client, path, options.header)
  const header = withCallToken(options.header, callee.token)
  await addOwnToken(session.client, callee, header)
  const queueHeaders = {
    'Fn-Invoke-Type': options.async && 'detached',
    'Fnd-Delay': options.delay,
    'Fnd-Key': options.key,
    'Idempotency-Key': options.idempotencyKey,
  }
  for (const [name, value] of Object.entries(queueHeaders)) {
    if (value !== undefined) header.set(name, Buffer.from(value).toString('latin1'))
  }
  for (const warning of queueHeaderWarnings(header)) session.terminal.note(warning)
  if (callee.isStopped) {
    session.terminal.note(`${callee.path} runs no calls until: fnd start ${shellWord(callee.path)}`)
  }
  await invoke(session, callee.url, body, { ...options, header, showsErrors: callee.mayReadLogs })
  const isHeld = header.get('fn-invoke-type') === 'detached' && callee.isPaused
  if (isHeld) notePause(session, callee.path)
}

export function notePause({ terminal }: Session, path: string): void {
  terminal.note(
    `the queue of ${path} is paused; its calls wait for: fnd calls resume ${shellWord(path)}`,
  )
}

/** Calls the function and prints the response. Throws `CliError` for an error status. */
export async function invoke(
  session: Session,
  target: string,
  given: Bun.BodyInit | undefined,
  options: CallOptions & { readonly showsErrors?: boolean },
): Promise<void> {
  const headers = new Headers(options.header)
  if (options.contentType !== undefined) headers.set('content-type', options.contentType)
  const isTyped = headers.has('content-type')
  const { body, type } = isTyped
    ? { body: given, type: '' }
    : await detectContentType(given, options.data)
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
  // A call by id always gets 200; the function's own status is in a header.
  const status = Number(response.headers.get('fn-http-status') ?? response.status)
  if (options.showsErrors && status >= 500) await showErrorOutput(session, callId)
  if (!response.ok) {
    if (session.isJson) await printResponse(session, response.clone() as Response)
    throw callFailure(response, callId, await response.text())
  }
  await printResponse(session, response).catch(async cause => {
    if (cause?.code !== 'ECONNRESET') throw cause
    if (options.showsErrors) await showErrorOutput(session, callId)
    const hint = hintFor(response, callId)
    throw new CliError('failed', 'the response broke off before its end', { hint, cause })
  })
  if (status >= 400) throw new CliError('failed', `the app responded with status ${status}`)
}

export async function printResponse(session: Session, response: Response): Promise<void> {
  if (session.isJson) return session.print(await responseJson(response), () => '')
  let lastByte: number | undefined
  for await (const chunk of response.body ?? []) {
    await session.terminal.write(chunk)
    lastByte = chunk.at(-1)
  }
  // Keep the shell prompt on its own line. A pipe gets the body unchanged.
  if (session.terminal.isOutTty && lastByte !== 0x0a) await session.terminal.write('\n')
}

/** Only the id goes to standard output, for `id=$(fnd call --async …)`. */
export async function printAccepted(session: Session, response: Response): Promise<void> {
  // This may be the response to a call, which no admin route describes.
  const accepted: unknown = await response.json()
  if (!(accepted instanceof Object && 'call_id' in accepted))
    throw new CliError('failed', `${session.client.url} did not respond with the id of a call`)
  const id = String(accepted.call_id)
  const location = response.headers.get('location')
  await session.print({ ...accepted, location }, () => id)
  if (session.isJson) return
  session.terminal.note(`queued; wait for it with: fnd calls result ${id}`)
  // The role invoke may not read calls.
  if (session.client.accessToken !== undefined && location !== null) {
    session.terminal.note(`or, without a token: curl '${location}/response?wait=60'`)
  }
}

function hintFor({ status, headers }: Response, callId: string | null): string {
  const retryAfter = headers.get('retry-after')
  if (status === 401)
    return 'pass a token or the invoke key of the app with: -H "Fnd-Invoke-Key: <key>"'
  if (status === 403) return 'a call needs a token with the role invoke or deploy for this app'
  if (status === 507 && retryAfter !== null)
    return 'see fnd status; for a full volume, raise --volume-size or delete files with fnd volumes rm'
  if (retryAfter !== null) return `try again in ${retryAfter} s`
  // The function did not run, so it has no output.
  if (status === 400 || status === 413) return 'correct the request; see: fnd call --help'
  return `see its output with: fnd logs ${callId ?? '<app>/<name>'}`
}

function callFailure(response: Response, callId: string | null, text: string): CliError {
  const message = explainCallError(messageOf(text) || response.statusText)
  const id = callId === null ? '' : ` (call ${callId})`
  // The Retry-After of a stopped service is meant for crawlers; waiting starts nothing.
  const isStopped = Object(tryParseJson(text)).code === 'fn-stopped'
  const hint = isStopped ? 'start it with: fnd start <app>' : hintFor(response, callId)
  return new CliError(exitReasonOf(response.status), `${response.status} ${message}${id}`, {
    hint,
  })
}

/** What `--json` prints. */
interface ResponseJson {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly call_id: string | null
  readonly body?: string
  /** Replaces `body` if that is not UTF-8. */
  readonly body_base64?: string
}

async function responseJson(response: Response): Promise<ResponseJson> {
  const bytes = await response.bytes()
  const common = {
    status: response.status,
    headers: Object.fromEntries(response.headers),
    call_id: response.headers.get('fn-call-id'),
  }
  const body = strictTextOf(bytes, '')
  return body === undefined ? { ...common, body_base64: bytes.toBase64() } : { ...common, body }
}
