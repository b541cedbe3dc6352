/** The subcommands of `fnd calls` that change calls, or pause and resume them. */

import { Option } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import { FndError } from '../../base/errors.ts'
import { countOf } from '../../base/format.ts'
import { shellWord } from '../../base/shell-word.ts'
import { pausedSetting } from '../../model/queue/retry-policy.ts'
import type { InputOf } from '../../wire/client.ts'
import { listBacklogs } from '../backlogs.ts'
import { bodyFrom } from '../body.ts'
import { changeAndFollow } from '../changes.ts'
import { yesOption } from '../consent/confirm.ts'
import { fnArgumentHelp } from '../flags/options.ts'
import { requireFn } from '../objects.ts'
import type { CliCommand, Session } from '../session.ts'
import { printAccepted } from './call.ts'
import { confirmLossOfCall, confirmLossOfCalls } from './call-losses.ts'
import {
  addFilterOptions,
  callIdOf,
  exampleId,
  type FilterOptions,
  filterQuery,
  hasFilter,
} from './call-selection.ts'

const changes = {
  cancel: {
    description: 'cancel unfinished calls',
    states: 'waiting, delayed, running, unfinished (the default)',
    example: ['shop/mail --state waiting,delayed', 'all that are not running'],
    done: 'cancelled',
  },
  redrive: {
    description: 'queue finished calls again',
    states: 'done, cancelled, failed (the default)',
    example: ['--failed shop/mail', 'all failed calls of a function'],
    done: 'enqueued again',
  },
  drop: {
    description: 'delete finished calls',
    states: 'done, cancelled, failed (the default)',
    example: ['--failed shop/mail', 'all failed calls of a function'],
    done: 'dropped',
  },
} as const

const notEnded = new FndError('call-not-ended').message

type Verb = keyof typeof changes
type ChangeOptions = FilterOptions & { readonly to?: string; readonly data?: string }

export function addQueueControls(calls: CliCommand): void {
  for (const verb of Object.keys(changes) as Verb[]) {
    const { description, states, example } = changes[verb]
    const command = addFilterOptions(calls.command(verb), states)
      .description(description)
      .argument('[call-id]', 'id of a call; if options select calls, a function, or none for all')
      .run((session, target: string | undefined, options: ChangeOptions) =>
        (hasFilter(options) ? changeMatching : changeOne)(session, verb, target, options),
      )
    if (verb === 'redrive') {
      const input = 'queue a copy of one call with this body: text, @file, or - for standard input'
      command
        .option('--to <app/fn>', 'run them in this function instead')
        .addOption(new Option('-d, --data <text>', input).conflicts(['failed', 'state', 'key']))
    } else command.option(...yesOption)
    command
      .example(`fnd calls ${verb} ${exampleId}`, 'one call')
      .example(`fnd calls ${verb} ${example[0]}`, example[1])
  }
  calls
    .command('pause')
    .description("stop starting a function's queued calls; new ones are still accepted")
    .argument('<app/fn>', fnArgumentHelp)
    .example('fnd calls pause shop/mail', 'running attempts finish')
    .run((session, path: string) => setPause(session, path, true))
  calls
    .command('resume')
    .description("resume a function's queued calls, or those of a paused or held cluster")
    .argument('[app/fn]', fnArgumentHelp)
    .example('fnd calls resume shop/mail', 'after fnd calls pause')
    .example('fnd calls resume', 'after a restore, on any node')
    .run((session, path: string | undefined) =>
      path === undefined ? resumeCluster(session) : setPause(session, path, false),
    )
}

async function targetIdOf({ client }: Session, to: string): Promise<string> {
  return (await requireFn(client, to)).fn.id
}

async function changeOne(
  session: Session,
  verb: Verb,
  id: string | undefined,
  { to, data }: ChangeOptions,
): Promise<void> {
  const { client } = session
  if (id === undefined) {
    const flags = verb === 'cancel' ? '--state or --key' : '--failed, --state or --key'
    throw new CliError('usage', `pass a call id, or select calls with ${flags}`)
  }
  if (verb !== 'redrive') await confirmLossOfCall(session, verb, callIdOf(id))
  if (verb === 'cancel') {
    return session.print(
      await client.request('DELETE /fnd/v1/calls/:call_id', { call_id: callIdOf(id) }),
      () => `cancelled ${id}`,
    )
  }
  const query = { to: to === undefined ? undefined : await targetIdOf(session, to) }
  const input = { call_id: callIdOf(id), query }
  if (data !== undefined) return replay(session, input, data)
  const result = await client
    .request(`POST /fnd/v1/calls/:call_id/${verb}`, input)
    .catch(async error => {
      const isUnfinished = error instanceof CliError && error.message === notEnded
      throw isUnfinished ? await unfinishedError(session, id) : error
    })
  const early = result?.early
  await session.print({ count: 1, early }, () => `${id} ${changes[verb].done}`)
  noteEarly(session, early)
}

async function replay(
  session: Session,
  input: InputOf<'POST /fnd/v1/calls/:call_id/replay'>,
  data: string,
): Promise<void> {
  const bytes = bodyFrom(session, data) ?? ''
  const response = await session.client.open('POST /fnd/v1/calls/:call_id/replay', {
    ...input,
    bytes,
  })
  if (!response.ok) throw await session.client.failure(response)
  await printAccepted(session, response)
}

async function unfinishedError({ client }: Session, id: string): Promise<CliError> {
  const call = await client.request('GET /fnd/v1/calls/:call_id', { call_id: callIdOf(id) })
  const until = call.not_before === undefined ? '' : ` until ${call.not_before}`
  return new CliError('failed', `${notEnded}: it is ${call.state}${until}`, {
    hint: `wait for it, or cancel it first: fnd calls cancel ${call.call_id}`,
  })
}

function noteEarly({ terminal }: Session, count: number | undefined): void {
  if (count === undefined) return
  terminal.note(`${countOf(count, 'delayed call')} will run now: a redrive ends the delay`)
}

async function changeMatching(
  session: Session,
  verb: Verb,
  path: string | undefined,
  options: ChangeOptions,
): Promise<void> {
  const { state, key, to } = options
  if (to !== undefined && path === undefined) {
    throw new CliError('usage', '--to needs the function whose calls are to move', {
      hint: `as in: fnd calls redrive --failed shop/old --to ${to}`,
    })
  }
  const isAllFailed = verb !== 'cancel' && (state ?? key ?? to) === undefined
  const route = isAllFailed
    ? (`failed-calls/${verb}` as const)
    : (`matching-calls/${verb}` as const)
  const filter = await filterQuery(session, path, isAllFailed ? {} : options)
  if (verb !== 'redrive') await confirmLossOfCalls(session, verb, filter, path)
  const query = { ...filter, to: to === undefined ? undefined : await targetIdOf(session, to) }
  const result = await session.client.request(`POST /fnd/v1/${route}`, { query })
  const { count, skipped, early } = result
  await session.print(result, () => `${countOf(count, 'call')} ${changes[verb].done}`)
  noteEarly(session, early)
  if (skipped === undefined) return
  if (to !== undefined) return session.terminal.note(`deliveries to URLs were left: ${skipped}`)
  const left = `left ${countOf(skipped, 'call')} whose function was deleted`
  const hint = 'deploy it again, or name another function with --to'
  if (path !== undefined) throw new CliError('failed', left, { hint })
  session.terminal.note(`${left}; ${hint}`)
}

async function setPause(session: Session, path: string, isPaused: boolean): Promise<void> {
  const { client } = session
  const { app, fn } = await requireFn(client, path)
  const wasPaused = fn.annotations?.[pausedSetting] === true
  await changeAndFollow(session, 'PUT /v2/fns/:fn_id', {
    fn_id: fn.id,
    body: { annotations: { [pausedSetting]: isPaused || '' } },
  })
  const unfinished = (await listBacklogs(client)).find(one => one.fn_id === fn.id)?.unfinished ?? 0
  const state = isPaused ? 'is paused' : wasPaused ? 'is resumed' : 'was not paused'
  await session.print(
    { paused: isPaused, was_paused: wasPaused, unfinished },
    () =>
      `the queue of ${app.name}/${fn.name} ${state}, with ${countOf(unfinished, 'unfinished call')}`,
  )
}

async function resumeCluster(session: Session): Promise<void> {
  const { client, terminal } = session
  const done = await client.request('POST /fnd/v1/queue/resume')
  const state = done.was_paused ? 'are resumed' : 'were not paused'
  await session.print(done, () => `queued calls and schedules ${state} at ${client.url}`)
  for (const { function: name, paused } of await listBacklogs(client)) {
    if (paused)
      terminal.note(`${name} stays paused until: fnd calls resume ${shellWord(name ?? '')}`)
  }
}
