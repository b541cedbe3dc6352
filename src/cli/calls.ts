import type { Command } from 'commander'
import type { WireCall } from '../api/calls/wire.ts'
import { printAnswer } from './call.ts'
import { CliError } from './failure.ts'
import { mustFn } from './objects.ts'
import { examples, wholeNumber } from './options.ts'
import { type Host, runs, type Session } from './session.ts'
import { formatFields, formatTable } from './table.ts'

const previewBytesMax = 400
const exampleId = '01KD9T4M2E7QW3ZB8R5N00A1X4'
const idPattern = /^[\dA-Z]{26}$/

/** The path of a call that is given by its id or its `Location`. */
function pathOf(call: string): string {
  const id = call.replace(/^.*\/calls\/(\w+)\..*$/, '$1')
  if (idPattern.test(id)) return `/fnd/v1/calls/${id}`
  const hint = 'fnd calls lists them; redrive and drop take a function with --failed'
  throw new CliError('usage', `${call} is not the id of a call`, { hint })
}

export function addCalls(program: Command, host: Host): void {
  const calls = program.command('calls').description('queued calls, and what became of them')
  examples(calls, [
    ['fnd calls --failed', 'what has failed for good'],
    ['fnd calls redrive --failed shop/mail', 'run it again after the fix'],
  ])
  const add = (name: string, description: string, example: string, comment: string) => {
    const command = calls.command(name, { isDefault: name === 'list' }).description(description)
    examples(command, [[`fnd calls ${name} ${example}`, comment]])
    return command
  }
  const addOfOne = (name: string, description: string, rest: string, comment: string) =>
    add(name, description, exampleId + rest, comment).argument('<call-id>', 'the call')
  add('list', 'list calls, the newest first', 'shop/mail --failed', 'of one function')
    .alias('ls')
    .argument('[app/fn]', 'only calls of this function')
    .option('--failed', 'only failed calls')
    .option('-n, --limit <count>', 'so many at most', wholeNumber(1), 50)
    .action(runs(host, list))
  addOfOne('show', 'state, input and attempts of a call', '', 'why it failed').action(
    runs(host, show),
  )
  addOfOne('input', 'print the body that a call was given', ' > in.json', 'to a file').action(
    runs(host, input),
  )
  addOfOne(
    'result',
    'wait for a call and print its response',
    '',
    'exits with 1 if it failed',
  ).action(runs(host, result))
  addOfOne('cancel', 'cancel a call, also while it runs', '', 'at once').action(runs(host, cancel))
  for (const [verb, description] of [
    ['redrive', 'run ended calls again'],
    ['drop', 'forget ended calls'],
  ] as const) {
    add(verb, description, '--failed shop/mail', 'all failed calls of a function')
      .argument('[call-id]', 'a call; with --failed, a function')
      .option('--failed', 'all failed calls, or those of the function')
      .action(
        runs(host, (session, target: string | undefined, { failed }: { failed?: true }) =>
          failed ? changeFailed(session, verb, target) : changeOne(session, verb, target),
        ),
      )
  }
}

/** The query that limits a request to one function, if one is named. */
export async function fnQuery(
  { client }: Session,
  path: string | undefined,
): Promise<URLSearchParams> {
  // Lists show a deleted function by its id.
  if (path !== undefined && idPattern.test(path)) return new URLSearchParams({ fn_id: path })
  return new URLSearchParams(
    path === undefined ? {} : { fn_id: (await mustFn(client, path)).fn.id },
  )
}

async function list(
  session: Session,
  path: string | undefined,
  options: { readonly failed?: true; readonly limit: number },
): Promise<void> {
  if (path !== undefined && idPattern.test(path) && !options.failed) return show(session, path)
  const query = await fnQuery(session, path)
  query.set('state', options.failed ? 'failed' : 'all')
  const found: WireCall[] = []
  for await (const call of session.client.items(`/fnd/v1/calls?${query}`)) {
    if (found.push(call as WireCall) > options.limit) break
  }
  const shown = found.slice(0, options.limit)
  const rows = shown.map(call => [
    call.call_id,
    targetOf(call),
    call.state,
    call.created_at,
    String(call.attempts.length),
    call.attempts.at(-1)?.error ?? '',
  ])
  await session.print(shown, () =>
    rows.length === 0
      ? `no ${options.failed ? 'failed' : 'queued'} calls`
      : formatTable(['CALL', 'FUNCTION', 'STATE', 'CREATED', 'ATTEMPTS', 'ERROR'], rows),
  )
  if (found.length > shown.length) session.terminal.note('there are more; raise --limit')
}

function targetOf(call: WireCall): string {
  const name = call.function ?? call.fn_id
  return call.delivery_to === undefined ? name : `${name} → ${call.delivery_to}`
}

async function show(session: Session, id: string): Promise<void> {
  const call = (await session.client.json('GET', pathOf(id))) as WireCall
  const request = await requestOf(session, id)
  const body = await request.bytes()
  const preview = new TextDecoder().decode(body.subarray(0, previewBytesMax)).replace(/\s+/g, ' ')
  const url = request.headers.get('fn-http-request-url')
  const fields = Object.entries({
    call: call.call_id,
    function: targetOf(call),
    state: call.running
      ? `running on ${call.running.node} since ${call.running.since}`
      : call.state,
    created: call.created_at,
    'not before': call.not_before,
    ended: call.ended_at,
    'kept until': call.kept_until,
    request: url && `${request.headers.get('fn-http-method')} ${url}`,
    input: body.length > previewBytesMax ? `${preview}… (${body.length} bytes)` : preview,
  }).flatMap(([name, value]) => (value ? [[name, value] as const] : []))
  const rows = call.attempts.map(({ started_at, ended_at, node, status, error }) => [
    started_at,
    `${Date.parse(ended_at) - Date.parse(started_at)} ms`,
    node,
    String(status ?? '-'),
    error ?? '',
  ])
  const table = formatTable(['ATTEMPT', 'TOOK', 'NODE', 'STATUS', 'ERROR'], rows)
  const attempts = rows.length === 0 ? '' : `\n\n${table}\n\nwhat it printed: fnd logs ${id}`
  await session.print(call, () => formatFields(fields) + attempts)
}

async function requestOf({ client }: Session, id: string): Promise<Response> {
  const response = await client.send(`${pathOf(id)}/request`)
  if (!response.ok) throw await client.failure(response)
  return response
}

async function input(session: Session, id: string): Promise<void> {
  await printAnswer(session, await requestOf(session, id))
}

async function result(session: Session, id: string): Promise<void> {
  const { client } = session
  let call: WireCall
  do call = (await client.json('GET', `${pathOf(id)}?wait=30`)) as WireCall
  while (call.ended_at === undefined)
  const response = await client.send(`${pathOf(id)}/response`)
  if (!response.headers.has('fnd-call-state')) throw await client.failure(response)
  await printAnswer(session, response)
  if (call.state !== 'done') throw new CliError('failed', call.attempts.at(-1)?.error ?? call.state)
}

async function cancel(session: Session, id: string): Promise<void> {
  await session.print(await session.client.json('DELETE', pathOf(id)), () => `cancelled ${id}`)
}

const pastTense = { redrive: 'enqueued again', drop: 'dropped' } as const

async function changeOne(
  session: Session,
  verb: keyof typeof pastTense,
  id: string | undefined,
): Promise<void> {
  if (id === undefined) throw new CliError('usage', 'give the id of a call, or --failed for all')
  await session.client.json('POST', `${pathOf(id)}/${verb}`)
  await session.print({ count: 1 }, () => `${id} ${pastTense[verb]}`)
}

async function changeFailed(
  session: Session,
  verb: keyof typeof pastTense,
  path: string | undefined,
): Promise<void> {
  const target = `/fnd/v1/failed-calls/${verb}?${await fnQuery(session, path)}`
  const { count } = (await session.client.json('POST', target)) as { count: number }
  await session.print({ count }, () => `${count} call${count === 1 ? '' : 's'} ${pastTense[verb]}`)
}
