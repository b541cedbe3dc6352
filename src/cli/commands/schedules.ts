import type { Command } from 'commander'
import type { WireSchedule } from '../../api/queue/schedules.ts'
import { CliError } from '../../base/cli-error.ts'
import { requireFn } from '../objects.ts'
import { addExamples } from '../options.ts'
import { type Host, type Session, withSession } from '../session.ts'
import { formatTable } from '../table.ts'
import { printAccepted } from './call.ts'
import { fnQuery } from './calls.ts'

interface AddOptions {
  readonly zone: string
  readonly name?: string
  readonly data?: string
}

const weekdays = [
  "fnd schedules add shop/report '0 7 * * 1-5' --zone Europe/Berlin",
  'weekdays at 7',
] as const

export function addSchedules(program: Command, host: Host): void {
  const schedules = program
    .command('schedules')
    .alias('schedule')
    .description('call functions on a cron schedule')
  addExamples(schedules, [weekdays])
  const adding = schedules
    .command('add')
    .description('add a schedule, or replace the one with the same name')
    .argument('<app/fn>', 'function, as app/name or just its name')
    .argument('<cron>', '"minute hour day month weekday" in quotes, or @hourly, @daily')
    .option('--zone <zone>', 'time zone, such as Europe/Berlin', 'UTC')
    .option('--name <name>', 'schedule name (default: the next free number)')
    .option('-d, --data <text>', 'request body of each call')
    .action(withSession(host, add))
  addExamples(adding, [weekdays])
  const listing = schedules
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list schedules and when they run next')
    .argument('[app/fn]', 'only schedules of this function')
    .action(withSession(host, list))
  addExamples(listing, [['fnd schedules ls', 'for all functions']])
  const removing = schedules
    .command('rm')
    .aliases(['remove', 'delete'])
    .description('remove a schedule')
    .action(withSession(host, remove))
  const running = schedules
    .command('run')
    .description("queue a schedule's call now")
    .action(withSession(host, run))
  for (const command of [removing, running]) {
    command
      .argument('<app/fn>', 'function, as app/name or just its name')
      .argument('[name]', 'schedule name; needed if the function has several')
    addExamples(command, [
      [`fnd schedules ${command.name()} shop/report`, 'if it has only one schedule'],
    ])
  }
}

async function fetchAll(session: Session, path: string | undefined): Promise<WireSchedule[]> {
  const found = await session.client.json(
    'GET',
    `/fnd/v1/schedules?${await fnQuery(session, path)}`,
  )
  return (found as { items: WireSchedule[] }).items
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
  { client }: Session,
  fnId: string,
  name: string,
  value: object | null,
): Promise<void> {
  await client.json('PUT', `/v2/fns/${fnId}`, {
    annotations: { [`fnd.io/schedule.${name}`]: value },
  })
}

async function add(
  session: Session,
  path: string,
  cron: string,
  options: AddOptions,
): Promise<void> {
  const { fn } = await requireFn(session.client, path)
  const value = { cron, zone: options.zone, body: bodyFrom(options.data) }
  const all = await fetchAll(session, path)
  // Running the same command twice must not create a second schedule.
  const same = all.find(({ cron, zone, body }) => Bun.deepEquals({ cron, zone, body }, value))
  const free = String(Math.max(0, ...all.map(one => Number(one.name) || 0)) + 1)
  const name = options.name ?? same?.name ?? free
  await store(session, fn.id, name, value)
  const schedule = await requireSchedule(session, path, name)
  await session.print(
    schedule,
    () =>
      `schedule ${name} of ${schedule.function} starts next: ${nextText(schedule)} (${schedule.zone})`,
  )
}

/** Stores a JSON object or array as JSON, so that the call gets the JSON content type. */
function bodyFrom(text: string | undefined): unknown {
  try {
    return /^\s*[[{]/.test(text ?? '') ? JSON.parse(text ?? '') : text
  } catch {
    return text
  }
}

function nextText({ next_at: next, zone }: WireSchedule): string {
  // Swedish dates read like ISO 8601.
  return next === null ? 'never' : new Date(next).toLocaleString('sv', { timeZone: zone })
}

async function list(session: Session, path: string | undefined): Promise<void> {
  const all = await fetchAll(session, path)
  const rows = all.map(one => [one.function, one.name, one.cron, one.zone, nextText(one)])
  await session.print(all, () =>
    rows.length === 0
      ? 'no schedules'
      : formatTable(['FUNCTION', 'NAME', 'CRON', 'ZONE', 'NEXT'], rows),
  )
}

async function remove(session: Session, path: string, given: string | undefined): Promise<void> {
  const { fn_id: fnId, name } = await requireSchedule(session, path, given)
  await store(session, fnId, name, null)
  await session.print({ deleted: name }, () => `removed schedule ${name} of ${path}`)
}

async function run(session: Session, path: string, given: string | undefined): Promise<void> {
  const { fn_id: fnId, name } = await requireSchedule(session, path, given)
  const response = await session.client.send(`/fnd/v1/fns/${fnId}/schedules/${name}/run`, {
    method: 'POST',
  })
  if (!response.ok) throw await session.client.failure(response)
  await printAccepted(session, response)
}
