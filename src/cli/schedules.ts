import type { Command } from 'commander'
import type { WireSchedule } from '../api/calls/schedules.ts'
import { printAccepted } from './call.ts'
import { fnQuery } from './calls.ts'
import { CliError } from './failure.ts'
import { mustFn } from './objects.ts'
import { examples } from './options.ts'
import { type Host, runs, type Session } from './session.ts'
import { formatTable } from './table.ts'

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
    .description('call functions at set times')
  examples(schedules, [weekdays])
  const adding = schedules
    .command('add')
    .description('add a schedule; one of the same name is replaced')
    .argument('<app/fn>', 'app and function')
    .argument('<cron>', 'minute, hour, day, month and weekday, in quotes; or @hourly, @daily')
    .option('--zone <zone>', 'the time zone, such as Europe/Berlin', 'UTC')
    .option('--name <name>', 'its name; default: the next free number')
    .option('-d, --data <text>', 'the body of each call')
    .action(runs(host, add))
  examples(adding, [weekdays])
  const listing = schedules
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list schedules and their next starts')
    .argument('[app/fn]', 'only those of this function')
    .action(runs(host, list))
  examples(listing, [['fnd schedules ls', 'of all functions']])
  const removing = schedules
    .command('rm')
    .aliases(['remove', 'delete'])
    .description('remove a schedule')
    .action(runs(host, remove))
  const running = schedules
    .command('run')
    .description('enqueue the call of a schedule now')
    .action(runs(host, run))
  for (const command of [removing, running]) {
    command.argument('<app/fn>', 'app and function').argument('[name]', 'which, if it has several')
    examples(command, [[`fnd schedules ${command.name()} shop/report`, 'its only schedule']])
  }
}

async function fetchAll(session: Session, path: string | undefined): Promise<WireSchedule[]> {
  const found = await session.client.json(
    'GET',
    `/fnd/v1/schedules?${await fnQuery(session, path)}`,
  )
  return (found as { items: WireSchedule[] }).items
}

async function mustOne(
  session: Session,
  path: string,
  name: string | undefined,
): Promise<WireSchedule> {
  const all = await fetchAll(session, path)
  const [found, other] = all.filter(one => name === undefined || one.name === name)
  const hint = `it has: ${all.map(one => one.name).join(', ') || 'none'}`
  if (found === undefined) throw new CliError('not-found', `${path} has no such schedule`, { hint })
  if (other !== undefined) throw new CliError('usage', `name a schedule of ${path}`, { hint })
  return found
}

/** `null` removes it. */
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
  const { fn } = await mustFn(session.client, path)
  const value = { cron, zone: options.zone, body: bodyFrom(options.data) }
  const all = await fetchAll(session, path)
  // The same command twice makes one schedule.
  const same = all.find(({ cron, zone, body }) => Bun.deepEquals({ cron, zone, body }, value))
  const free = String(Math.max(0, ...all.map(one => Number(one.name) || 0)) + 1)
  const name = options.name ?? same?.name ?? free
  await store(session, fn.id, name, value)
  const made = await mustOne(session, path, name)
  await session.print(
    made,
    () => `schedule ${name} of ${made.function} starts next: ${nextText(made)} (${made.zone})`,
  )
}

/** A JSON object or array is stored as one, so that the function gets it with its type. */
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
  const { fn_id: fnId, name } = await mustOne(session, path, given)
  await store(session, fnId, name, null)
  await session.print({ deleted: name }, () => `removed schedule ${name} of ${path}`)
}

async function run(session: Session, path: string, given: string | undefined): Promise<void> {
  const { fn_id: fnId, name } = await mustOne(session, path, given)
  const response = await session.client.send(`/fnd/v1/fns/${fnId}/schedules/${name}/run`, {
    method: 'POST',
  })
  if (!response.ok) throw await session.client.failure(response)
  await printAccepted(session, response)
}
