import { CliError } from '../../base/cli-error.ts'
import type { WireCall } from '../../wire/calls.ts'
import { idPattern } from '../backlogs.ts'
import { wholeNumber } from '../flags/options.ts'
import { formatFields, formatTable, printTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'
import { notePause, printResponse } from './call.ts'
import {
  addFilterOptions,
  callIdOf,
  exampleId,
  type FilterOptions,
  filterQuery,
  hasFilter,
} from './call-selection.ts'
import { failureText, showErrorOutput } from './failure.ts'
import { addQueueControls } from './queue-controls.ts'

const previewBytesMax = 400

export function addCalls(program: CliCommand): void {
  const calls = program
    .command('calls')
    .description('inspect, pause, cancel and retry queued calls')
    .example('fnd calls --failed', 'list calls that failed permanently')
    .example('fnd calls redrive --failed shop/mail', 'run them again after a fix')
  addFilterOptions(calls.command('list', { isDefault: true }))
    .alias('ls')
    .description('list queued calls, newest first')
    .argument('[app/fn]', 'only calls of this service or function')
    .option('-n, --limit <count>', 'maximum number of calls to list', wholeNumber(1), 50)
    .example('fnd calls list shop/mail --failed', 'for one function')
    .run(list)
  const addForCall = (name: string) => calls.command(name).argument('<call-id>', 'id of the call')
  addForCall('show')
    .description('show the state, input and attempts of a call')
    .example(`fnd calls show ${exampleId}`, 'see why it failed')
    .run(show)
  addForCall('input')
    .description('print the request body of a call')
    .example(`fnd calls input ${exampleId} > in.json`, 'save it')
    .run(input)
  addForCall('result')
    .description('wait for a call and print its response')
    .example(`fnd calls result ${exampleId}`, 'exits with 1 if it failed')
    .run(result)
  addQueueControls(calls)
}

async function list(
  session: Session,
  path: string | undefined,
  options: FilterOptions & { readonly limit: number },
): Promise<void> {
  const isFiltered = hasFilter(options)
  if (path !== undefined && idPattern.test(path) && !isFiltered) return show(session, path)
  const query = await filterQuery(session, path, options)
  const found: WireCall[] = []
  for await (const call of session.client.items('GET /fnd/v1/calls', query)) {
    found.push(call)
    if (found.length > options.limit) break
  }
  const shown = found.slice(0, options.limit)
  const hasKeys = shown.some(call => call.key)
  const rows = shown.map(call => [
    call.call_id,
    targetOf(call),
    call.state,
    call.created_at,
    String(call.attempts.length),
    ...(hasKeys ? [call.key || '-'] : []),
    failureText(call.attempts.at(-1)),
  ])
  const empty = `no ${options.failed ? 'failed' : isFiltered ? 'matching' : 'queued'} calls`
  const heading = [
    'CALL',
    'TARGET',
    'STATE',
    'CREATED',
    'ATTEMPTS',
    ...(hasKeys ? ['KEY'] : []),
    'ERROR',
  ]
  await printTable(session, shown, heading, rows, empty)
  if (found.length > shown.length) session.terminal.note('there are more; raise --limit')
}

function targetOf(call: WireCall): string {
  const name = call.function ?? call.fn_id
  return call.delivery_to === undefined ? name : `${name} → ${call.delivery_to}`
}

async function show(session: Session, id: string): Promise<void> {
  const call = await session.client.request('GET /fnd/v1/calls/:call_id', { call_id: callIdOf(id) })
  const request = await requestOf(session, id).catch(error => {
    // The role `read` sees the call, but not its input.
    if (error instanceof CliError && error.reason === 'unauthorized') return new Response()
    throw error
  })
  const body = await request.bytes()
  const preview = new TextDecoder().decode(body.subarray(0, previewBytesMax)).replace(/\s+/g, ' ')
  const url = request.headers.get('fn-http-request-url')
  const fields = Object.entries({
    call: call.call_id,
    function: targetOf(call),
    key: call.key,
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
  const rows = call.attempts.map(({ started_at, ended_at, node, status, ...failure }) => [
    started_at,
    `${Date.parse(ended_at) - Date.parse(started_at)} ms`,
    node,
    String(status ?? '-'),
    failureText(failure),
  ])
  const table = formatTable(['ATTEMPT', 'TOOK', 'NODE', 'STATUS', 'ERROR'], rows)
  const attempts = rows.length === 0 ? '' : `\n\n${table}\n\nsee its output with: fnd logs ${id}`
  await session.print(call, () => formatFields(fields) + attempts)
  if (call.queue_paused) notePause(session, targetOf(call))
}

async function requestOf({ client }: Session, id: string): Promise<Response> {
  const response = await client.open('GET /fnd/v1/calls/:call_id/request', {
    call_id: callIdOf(id),
  })
  if (!response.ok) throw await client.failure(response)
  return response
}

async function input(session: Session, id: string): Promise<void> {
  await printResponse(session, await requestOf(session, id))
}

async function finishedCall(session: Session, id: string): Promise<WireCall> {
  let wasPaused = false
  for (let waitS = 0; ; waitS = 30) {
    const call = await session.client.request('GET /fnd/v1/calls/:call_id', {
      call_id: callIdOf(id),
      query: { wait: waitS },
    })
    if (call.ended_at !== undefined) return call
    if (call.queue_paused && !wasPaused) notePause(session, targetOf(call))
    wasPaused = call.queue_paused === true
  }
}

async function result(session: Session, id: string): Promise<void> {
  const { client } = session
  const call = await finishedCall(session, id)
  const response = await client.open('GET /fnd/v1/calls/:call_id/response', {
    call_id: callIdOf(id),
  })
  const refusal = response.headers.has('fnd-call-state') ? null : await client.failure(response)
  if (refusal === null) await printResponse(session, response)
  const attempt = call.attempts.at(-1)
  if (call.state !== 'failed' || attempt === undefined) {
    if (refusal !== null) throw refusal
    if (call.state === 'done') return
    throw new CliError('failed', attempt?.error ?? call.state)
  }
  await showErrorOutput(session, call.call_id)
  const error = refusal?.message ?? attempt.error ?? call.state
  throw new CliError(refusal?.reason ?? 'failed', failureText({ ...attempt, error }), {
    hint: `see its output with: fnd logs ${call.call_id}`,
  })
}
