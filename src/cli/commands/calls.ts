import type { Command } from 'commander'
import type { WireCall } from '../../api/queue/wire.ts'
import { CliError } from '../../base/cli-error.ts'
import { requireFn } from '../objects.ts'
import { addExamples, wholeNumber } from '../options.ts'
import { type Host, type Session, withSession } from '../session.ts'
import { formatFields, formatTable } from '../table.ts'
import { printResponse } from './call.ts'

const previewBytesMax = 400
const exampleId = '01KD9T4M2E7QW3ZB8R5N00A1X4'
const idPattern = /^[\dA-Z]{26}$/

/** Returns the API path of a call, given its id or its `Location`. */
function pathOf(call: string): string {
  const id = call.replace(/^.*\/calls\/(\w+)\..*$/, '$1')
  if (idPattern.test(id)) return `/fnd/v1/calls/${id}`
  const hint = 'list ids with: fnd calls; to redrive or drop by function, add --failed'
  throw new CliError('usage', `${call} is not the id of a call`, { hint })
}

export function addCalls(program: Command, host: Host): void {
  const calls = program.command('calls').description('inspect, cancel and retry queued calls')
  addExamples(calls, [
    ['fnd calls --failed', 'list calls that failed permanently'],
    ['fnd calls redrive --failed shop/mail', 'run them again after a fix'],
  ])
  const add = (name: string, description: string, example: string, comment: string) => {
    const command = calls.command(name, { isDefault: name === 'list' }).description(description)
    addExamples(command, [[`fnd calls ${name} ${example}`, comment]])
    return command
  }
  const addCallCommand = (name: string, description: string, rest: string, comment: string) =>
    add(name, description, exampleId + rest, comment).argument('<call-id>', 'id of the call')
  add('list', 'list queued calls, newest first', 'shop/mail --failed', 'for one function')
    .alias('ls')
    .argument('[app/fn]', 'only calls of this function')
    .option('--failed', 'only failed calls')
    .option('-n, --limit <count>', 'maximum number of calls to list', wholeNumber(1), 50)
    .action(withSession(host, list))
  addCallCommand(
    'show',
    'show the state, input and attempts of a call',
    '',
    'see why it failed',
  ).action(withSession(host, show))
  addCallCommand('input', 'print the request body of a call', ' > in.json', 'save it').action(
    withSession(host, input),
  )
  addCallCommand(
    'result',
    'wait for a call and print its response',
    '',
    'exits with 1 if it failed',
  ).action(withSession(host, result))
  addCallCommand('cancel', 'cancel a waiting or running call', '', 'cancel one call').action(
    withSession(host, cancel),
  )
  const resuming = calls
    .command('resume')
    .description('resume queued calls and schedules after `fnd restore --paused`')
    .action(withSession(host, resume))
  addExamples(resuming, [['fnd calls resume', 'on any node, for the whole cluster']])
  for (const [verb, description] of [
    ['redrive', 'queue finished calls again'],
    ['drop', 'delete finished calls'],
  ] as const) {
    add(verb, description, '--failed shop/mail', 'all failed calls of a function')
      .argument('[call-id]', 'id of a call; with --failed, a function')
      .option('--failed', 'select all failed calls, or those of the given function')
      .action(
        withSession(host, (session, target: string | undefined, { failed }: { failed?: true }) =>
          failed ? changeFailed(session, verb, target) : changeOne(session, verb, target),
        ),
      )
  }
}

/** Builds the query that limits a request to one function, if one is given. */
export async function fnQuery(
  { client }: Session,
  path: string | undefined,
): Promise<URLSearchParams> {
  // Lists show a deleted function by its id.
  if (path !== undefined && idPattern.test(path)) return new URLSearchParams({ fn_id: path })
  return new URLSearchParams(
    path === undefined ? {} : { fn_id: (await requireFn(client, path)).fn.id },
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
    finished: call.ended_at,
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
  const attempts = rows.length === 0 ? '' : `\n\n${table}\n\nsee its output with: fnd logs ${id}`
  await session.print(call, () => formatFields(fields) + attempts)
}

async function requestOf({ client }: Session, id: string): Promise<Response> {
  const response = await client.send(`${pathOf(id)}/request`)
  if (!response.ok) throw await client.failure(response)
  return response
}

async function input(session: Session, id: string): Promise<void> {
  await printResponse(session, await requestOf(session, id))
}

async function result(session: Session, id: string): Promise<void> {
  const { client } = session
  let call: WireCall
  do call = (await client.json('GET', `${pathOf(id)}?wait=30`)) as WireCall
  while (call.ended_at === undefined)
  const response = await client.send(`${pathOf(id)}/response`)
  if (!response.headers.has('fnd-call-state')) throw await client.failure(response)
  await printResponse(session, response)
  if (call.state !== 'done') throw new CliError('failed', call.attempts.at(-1)?.error ?? call.state)
}

async function cancel(session: Session, id: string): Promise<void> {
  await session.print(await session.client.json('DELETE', pathOf(id)), () => `cancelled ${id}`)
}

async function resume(session: Session): Promise<void> {
  const done = (await session.client.json('POST', '/fnd/v1/queue/resume')) as {
    was_paused: boolean
  }
  const state = done.was_paused ? 'are resumed' : 'were not paused'
  await session.print(done, () => `queued calls and schedules ${state} at ${session.client.url}`)
}

const pastTense = { redrive: 'enqueued again', drop: 'dropped' } as const

async function changeOne(
  session: Session,
  verb: keyof typeof pastTense,
  id: string | undefined,
): Promise<void> {
  if (id === undefined)
    throw new CliError('usage', 'pass a call id, or --failed for all failed calls')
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
