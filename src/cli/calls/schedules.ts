import { Option } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import { countOf } from '../../base/format.ts'
import { parseExact } from '../../base/parse/json-text.ts'
import { shellWord } from '../../base/shell-word.ts'
import { meaningOf } from '../../model/schedules/cron-meaning.ts'
import {
  overlapPolicies,
  type ScheduleFields,
  schedulePrefix,
} from '../../model/schedules/schedule.ts'
import type { WireSchedule } from '../../wire/schedules.ts'
import { idPattern } from '../backlogs.ts'
import { changeAndFollow } from '../changes.ts'
import { readTextFile } from '../env-file.ts'
import { fnArgumentHelp } from '../flags/options.ts'
import { requireFn } from '../objects.ts'
import { describeSchedule, localTime, upcomingStarts } from '../output/schedule-text.ts'
import { formatTable, printTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'
import { headerLine, notePause, printAccepted } from './call.ts'
import { failureText } from './failure.ts'

interface AddOptions
  extends Pick<ScheduleFields, 'command' | 'enter' | 'method' | 'path' | 'overlap'> {
  readonly zone: string
  readonly name?: string
  readonly data?: string
  readonly dataFile?: string
  readonly header?: Headers
}

const weekdays = [
  "fnd schedules add shop/report '0 7 * * 1-5' --zone Europe/Berlin",
  'weekdays at 7',
] as const

export function addSchedules(program: CliCommand): void {
  const schedules = program
    .command('schedules')
    .alias('schedule')
    .description('run commands, or call services and functions, on a cron schedule')
    .example(...weekdays)
  schedules
    .command('add')
    .description('add a schedule, or replace the one with the same name')
    .argument('<app/fn>', fnArgumentHelp)
    .argument('<cron>', '"minute hour day month weekday" in quotes, or @hourly, @daily')
    .option('--zone <zone>', 'time zone, such as Europe/Berlin', 'UTC')
    .option('--name <name>', 'schedule name (default: the next free number)')
    .addOption(
      new Option(
        '--command <command>',
        'run this command line instead of sending a request',
      ).conflicts(['data', 'dataFile', 'method', 'path', 'header']),
    )
    .option('--enter', "run the command in the service's running container, as fnd enter does")
    .option('-d, --data <text>', 'request body of each call: text, or @file')
    .addOption(new Option('--data-file <file>', 'read the body from a text file').conflicts('data'))
    .option('-X, --method <method>', 'HTTP method of each call (default: POST)')
    .option('--path <path>', 'path and query, as the app sees them (default: /)')
    .option('-H, --header <header>', 'request header, as "Name: value"; repeatable', headerLine)
    .addOption(
      new Option(
        '--overlap <policy>',
        'while an earlier call is unfinished: start anyway, skip, or queue one (default: allow)',
      ).choices(overlapPolicies),
    )
    .allowExcessArguments()
    .hook('preAction', ({ args }) => checkQuoted(args))
    .example(...weekdays)
    .example("fnd schedules add shop/web @daily --command 'node digest.js'", 'run a command')
    .example('fnd schedules add shop/site @daily -X GET --path /api/cleanup', 'request a route')
    .example("fnd schedules add shop/sync '* * * * *' --overlap skip", 'never two at once')
    .run(add)
  schedules
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list schedules and when they run next')
    .argument('[app/fn]', 'only schedules of this service or function')
    .example('fnd schedules ls', 'for all apps')
    .run(list)
  const commands = [
    schedules
      .command('show')
      .description('show a schedule in words, with its next starts and last results')
      .run(show),
    schedules
      .command('rm')
      .aliases(['remove', 'delete'])
      .description('remove a schedule, and cancel its calls that are not running')
      .run(remove),
    schedules.command('run').description("queue a schedule's call now").run(run),
    schedules
      .command('pause')
      .description('start no calls until the schedule is resumed')
      .run(pauseOrResume('pause')),
    schedules
      .command('resume')
      .description('resume a paused schedule, from its next time on')
      .run(pauseOrResume('resume')),
  ]
  for (const command of commands) {
    command
      .argument('<app/fn>', fnArgumentHelp)
      .argument('[name]', 'schedule name; needed if there are several')
    command.example(`fnd schedules ${command.name()} shop/report`, 'if it has only one schedule')
  }
}

/** Without quotes, the shell splits the expression, and replaces each `*` by file names. */
function checkQuoted(args: readonly string[]): void {
  if (args.length <= 2) return
  if (/^@| /.test(args[1] ?? '')) {
    throw new CliError('usage', 'too many arguments: a command goes after --command, in quotes', {
      hint: `for example: fnd schedules add ${args[0]} @daily --command 'node digest.js'`,
    })
  }
  throw new CliError('usage', 'too many arguments: the cron expression must be in quotes', {
    hint: `for example: fnd schedules add ${args[0]} '*/5 * * * *'`,
  })
}

async function fetchAll(
  session: Session,
  path: string | undefined,
): Promise<readonly WireSchedule[]> {
  const { client } = session
  const fn_id =
    path === undefined || idPattern.test(path) ? path : (await requireFn(client, path)).fn.id
  return (await client.request('GET /fnd/v1/schedules', { query: { fn_id } })).items
}

async function requireSchedule(
  session: Session,
  path: string,
  name: string | undefined,
): Promise<WireSchedule> {
  const all = await fetchAll(session, path)
  const [found, other] = all.filter(one => name === undefined || one.name === name)
  const hint = `its schedules: ${all.map(one => one.name).join(', ') || 'none'}`
  if (found === undefined) throw new CliError('not-found', `${path} has no such schedule`, { hint })
  if (other !== undefined)
    throw new CliError('usage', `${path} has several schedules; name one`, { hint })
  return found
}

/** Stores a schedule; `null` removes it. */
async function store(
  session: Session,
  fnId: string,
  name: string,
  value: object | null,
): Promise<void> {
  await changeAndFollow(session, 'PUT /v2/fns/:fn_id', {
    fn_id: fnId,
    body: {
      annotations: { [schedulePrefix + name]: value },
    },
  })
}

async function add(
  session: Session,
  path: string,
  cron: string,
  options: AddOptions,
): Promise<void> {
  const { fn } = await requireFn(session.client, path)
  const { zone, command, enter, data, dataFile, method, header, overlap } = options
  const file = dataFile ?? /^@(.+)/s.exec(data ?? '')?.[1]
  const value = {
    cron,
    zone,
    command,
    enter,
    body: bodyFrom(file === undefined ? data : readTextFile(file)),
    method: method?.toUpperCase(),
    path: options.path,
    headers: header && Object.fromEntries(header),
    overlap,
  }
  const all = await fetchAll(session, path)
  // Running the same command twice must not create a second schedule.
  const same = all.find(one => Bun.deepEquals(identityOf(one), identityOf(value)))
  const free = String(Math.max(0, ...all.map(one => Number(one.name) || 0)) + 1)
  const name = options.name ?? same?.name ?? free
  await store(session, fn.id, name, value)
  await printSchedule(session, await requireSchedule(session, path, name))
}

function identityOf({
  cron,
  zone,
  command,
  body,
  method,
  path,
  headers,
  platform,
}: ScheduleFields) {
  return { cron, zone, command, body, method, path, headers, platform }
}

async function printSchedule(
  session: Session,
  schedule: WireSchedule,
  more: readonly string[] = [],
): Promise<void> {
  const nowMs = Date.now()
  const lines = await describeSchedule(schedule.function, schedule, nowMs)
  const starts = upcomingStarts(schedule, nowMs).map(atMs => new Date(atMs).toISOString())
  const document = { ...schedule, meaning: await meaningOf(schedule), next_starts: starts }
  await session.print(document, () => [...lines, ...more].join('\n'))
  if (schedule.queue_paused) notePause(session, schedule.function)
}

/** Stores a JSON object or array as JSON, so that the call gets the JSON content type. */
function bodyFrom(text: string | undefined): unknown {
  try {
    return /^\s*[[{]/.test(text ?? '') ? parseExact(text ?? '') : text
  } catch {
    return text
  }
}

function nextText({ next_at: next, zone, paused, awaits_rollout }: WireSchedule): string {
  if (paused) return 'paused'
  if (awaits_rollout) return 'after the rollout'
  return next === null ? 'never' : localTime(next, zone)
}

async function list(session: Session, path: string | undefined): Promise<void> {
  const all = await fetchAll(session, path)
  const rows = all.map(one => [one.function, one.name, one.cron, one.zone, nextText(one)])
  const heading = ['TARGET', 'NAME', 'CRON', 'ZONE', 'NEXT']
  await printTable(session, all, heading, rows, 'no schedules')
  for (const name of new Set(all.filter(one => one.queue_paused).map(one => one.function)))
    notePause(session, name)
}

async function show(session: Session, path: string, given: string | undefined): Promise<void> {
  const schedule = await requireSchedule(session, path, given)
  const query = { fn_id: schedule.fn_id, details: 'true', limit: 1000 }
  const { items } = await session.client.request('GET /fnd/v1/schedules', { query })
  const details = items.find(one => one.name === schedule.name)
  const rows = (details?.last_calls ?? []).map(call => [
    call.call_id,
    call.state,
    call.created_at,
    failureText(call.attempts.at(-1)),
  ])
  const table = ['', formatTable(['CALL', 'STATE', 'CREATED', 'ERROR'], rows)]
  await printSchedule(session, { ...schedule, ...details }, rows.length > 0 ? table : [])
}

async function remove(session: Session, path: string, given: string | undefined): Promise<void> {
  const schedule = await requireSchedule(session, path, given)
  const { fn_id, name } = schedule
  const result = await session.client.request('DELETE /fnd/v1/fns/:fn_id/schedules/:name', {
    fn_id,
    name,
  })
  const { cancelled, running } = result
  const lines = [
    `removed schedule ${name} of ${path}`,
    ...(cancelled > 0 ? [`cancelled ${countOf(cancelled, 'waiting call')}`] : []),
    ...(running > 0
      ? [`${countOf(running, 'running call')} will finish; see: fnd calls ${shellWord(path)}`]
      : []),
  ]
  await session.print(result, () => lines.join('\n'))
}

function pauseOrResume(verb: 'pause' | 'resume') {
  return async (session: Session, path: string, given: string | undefined): Promise<void> => {
    const { client } = session
    const { fn_id, name } = await requireSchedule(session, path, given)
    const schedule = await client.request(`POST /fnd/v1/fns/:fn_id/schedules/:name/${verb}`, {
      fn_id,
      name,
    })
    const { unfinished } = schedule
    const note = `${countOf(unfinished, 'queued call')} will still run; see: fnd calls ${shellWord(path)}`
    await printSchedule(session, schedule, unfinished > 0 ? [note] : [])
  }
}

async function run(session: Session, path: string, given: string | undefined): Promise<void> {
  const schedule = await requireSchedule(session, path, given)
  const response = await session.client.open('POST /fnd/v1/fns/:fn_id/schedules/:name/run', {
    fn_id: schedule.fn_id,
    name: schedule.name,
  })
  if (!response.ok) throw await session.client.failure(response)
  await printAccepted(session, response)
  if (schedule.queue_paused) notePause(session, schedule.function)
}
