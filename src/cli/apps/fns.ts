import { shortImageReference } from '../../base/format.ts'
import { rolloutText } from '../../model/deploys/rollout-text.ts'
import { nounOf } from '../../model/fn-noun.ts'
import { dataWarning } from '../../model/manifests/service.ts'
import { limitMemorySetting } from '../../model/services/memory-limit.ts'
import {
  keepImageVolumesSetting,
  namedVolumesSetting,
} from '../../model/volumes/volume-settings.ts'
import type { RunningFn } from '../../wire/functions.ts'
import type { WireApp, WireFn } from '../../wire/objects.ts'
import type { WireService } from '../../wire/services.ts'
import { describeRemoval, listBacklogs } from '../backlogs.ts'
import { fetchSummary, historyFields, type Summary } from '../calls/history/summary.ts'
import { changeAndWait } from '../changes.ts'
import type { FndClient } from '../client.ts'
import { yesOption } from '../consent/confirm.ts'
import { addFnOptions, fnFieldsFrom } from '../flags/function-options.ts'
import { type FnOptions, fnArgumentHelp, noWaitOption } from '../flags/options.ts'
import { fetchKind } from '../fn-kinds.ts'
import { accessFields } from '../limits/text.ts'
import {
  endpointOf,
  fetchRunningFn,
  invokeEndpoint,
  listApps,
  listFns,
  listTriggers,
  requireApp,
  requireFn,
} from '../objects.ts'
import { listServices } from '../outcome/service-states.ts'
import { describeScheduleWrite } from '../output/schedule-text.ts'
import { stateCell, stateFields } from '../output/service-text.ts'
import { formatFields, printTable } from '../output/table.ts'
import type { CliCommand } from '../session.ts'
import { warnOfUpdate } from '../setting-warnings.ts'
import { entries } from './apps.ts'
import { noteCanaries } from './canaries.ts'
import {
  type Domain,
  domainFields,
  domainsOf,
  listTriggersOf,
  withDomainColumn,
} from './domains.ts'
import { confirmLossOfSecrets } from './losses.ts'
import { addScale, processFields } from './processes.ts'

export function addFns(program: CliCommand): void {
  const fns = program
    .command('fns')
    .alias('fn')
    .description('manage services and functions')
    .example('fnd fns list shop', 'list those of an app')
    .example('fnd fns update shop/pay --memory 256MiB', 'raise the memory limit')
  addList(fns)
  addSearch(fns)
  addShow(fns)
  addUpdate(fns)
  addScale(fns)
  addRemove(fns)
}

function addList(fns: CliCommand): void {
  fns
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list the services and functions of one app, or of all apps')
    .argument('[app]', 'app name')
    .example('fnd fns list shop', 'for one app')
    .example('fnd fns list --json', 'for all apps, as JSON')
    .run(async (session, name?: string) => {
      const { client } = session
      const apps = name === undefined ? await listApps(client) : [await requireApp(client, name)]
      const fns = await listFns(client, name === undefined ? undefined : apps[0]?.id)
      const byApp = Map.groupBy(fns, fn => fn.app_id)
      const found = apps.flatMap(app => (byApp.get(app.id) ?? []).map(fn => ({ app, fn })))
      const states = Map.groupBy(await listServices(client), one => one.fn_id)
      const hasStates = fns.some(fn => states.has(fn.id))
      const rows = found.map(({ app, fn }) => [
        `${app.name}/${fn.name}`,
        memoryText(fn),
        `${fn.timeout} s`,
        shortImageReference(fn.image),
        fn.updated_at ?? '',
        ...(hasStates ? [stateCell(states.get(fn.id))] : []),
      ])
      const heading = ['NAME', 'MEMORY', 'TIMEOUT', 'IMAGE', 'UPDATED']
      if (hasStates) heading.push('STATE')
      const empty = 'nothing is deployed yet; start with: fnd deploy <file-or-dir>'
      const listed = found.map(({ fn }) => ({ ...fn, states: states.get(fn.id) }))
      const triggers = session.isJson ? [] : await listTriggersOf(client, apps)
      const byFn = Map.groupBy(triggers, one => one.fn_id)
      const table = withDomainColumn(
        heading,
        rows,
        found.map(({ fn }) => byFn.get(fn.id)),
      )
      await printTable(session, listed, ...table, empty)
    })
}

function addSearch(fns: CliCommand): void {
  fns
    .command('search')
    .description('find services and functions whose app/name contains some words, ignoring case')
    .argument('<words...>', 'parts of the name')
    .example('fnd fns search shop mail', 'finds shop/send-mail')
    .run(async (session, words: string[]) => {
      const query = { search: words.join(' '), limit: 1000 }
      const { count, items } = await session.client.request('GET /fnd/v1/fns/search', { query })
      const rows = items.map(fn => [fn.function, shortImageReference(fn.image), fn.updated_at])
      const heading = ['NAME', 'IMAGE', 'UPDATED']
      await printTable(session, items, heading, rows, 'no name matches')
      if (count > items.length) session.terminal.note(`${count} match; add a word to see others`)
    })
}

function addShow(fns: CliCommand): void {
  fns
    .command('show')
    .alias('inspect')
    .description('show the settings, URL, instances and recent calls of a service or function')
    .argument('<app/fn>', fnArgumentHelp)
    .example('fnd fns show shop/pay', 'show pay of the app shop')
    .run(async (session, path: string) => {
      const { app, fn } = await requireFn(session.client, path)
      const [running, history, states, triggers] = await Promise.all([
        fetchRunningFn(session.client, fn),
        fetchSummary(session.client, fn.id),
        listServices(session.client, [fn.id]),
        listTriggers(session.client, app.id, fn.id),
      ])
      const domains = domainsOf(triggers)
      await session.print(
        { ...running, history, states, ...(domains.length > 0 && { domains }) },
        () => describeFn(app, running, history, states, domains),
      )
    })
}

function addUpdate(fns: CliCommand): void {
  addFnOptions(fns.command('update'))
    .commonOptions(
      '--memory',
      '--timeout',
      '--concurrency',
      '--min-instances',
      '--max-instances',
      '--private',
      '--attempts',
    )
    .description('change a service or function; settings that you omit stay unchanged')
    .argument('<app/fn>', fnArgumentHelp)
    .option('--image <image>', 'run this Docker image, or bundle:sha256-<hex>')
    .addOption(noWaitOption())
    .option(...yesOption)
    .example('fnd fns update shop/pay --memory 1GiB --timeout 1m', 'change limits')
    .example('fnd fns update shop/pay --config KEY=', 'remove a variable')
    .run(async (session, path: string, options: FnOptions & { image?: string }) => {
      const { app, fn } = await requireFn(session.client, path)
      const image = options.image && (await expandImage(session.client, fn, options.image))
      const fields = { ...fnFieldsFrom(options, { emptyRemoves: true }), image }
      const changed = await changeAndWait(session, 'PUT /v2/fns/:fn_id', {
        fn_id: fn.id,
        body: fields,
      })
      await warnOfUpdate(session, changed.image, {
        app: app.name,
        name: fn.name,
        stored: fn.annotations,
        sent: fields.annotations,
      })
      if (options.image === undefined) await noteCanaries(session, fn.id, fields)
      const write = { stored: fn.annotations, sent: options.annotation }
      const schedules = await describeScheduleWrite(`${app.name}/${fn.name}`, write)
      const noun = nounOf(await fetchKind(session.client, changed))
      await session.print(changed, () => [`updated ${noun} ${path}`, ...schedules].join('\n'))
    })
}

/** Expands a shortened bundle id, by searching all functions and the old versions of `fn`. */
async function expandImage(client: FndClient, fn: WireFn, image: string): Promise<string> {
  if (!/^bundle:sha256-[0-9a-f]{12}$/.test(image)) return image
  const isMeant = (one: { readonly image: string }) => one.image.startsWith(image)
  const current = (await listFns(client)).find(isMeant)
  if (current !== undefined) return current.image
  const kept = await client.request('GET /fnd/v1/fns/:fn_id/versions', { fn_id: fn.id })
  return kept.items.find(isMeant)?.image ?? image
}

function addRemove(fns: CliCommand): void {
  fns
    .command('rm')
    .alias('delete')
    .description('delete a service or function, and its triggers')
    .argument('<app/fn>', fnArgumentHelp)
    .option(...yesOption)
    .example('fnd fns rm shop/pay', 'delete pay of the app shop')
    .run(async (session, path: string) => {
      const { app, fn } = await requireFn(session.client, path)
      await confirmLossOfSecrets(session, app.name, [fn])
      const queues = (await listBacklogs(session.client)).filter(one => one.fn_id === fn.id)
      const noun = nounOf(await fetchKind(session.client, fn))
      await session.client.request('DELETE /v2/fns/:fn_id', { fn_id: fn.id })
      await session.print({ deleted: fn.id, ...(queues.length > 0 && { queues }) }, () =>
        [`deleted ${noun} ${path}`, ...queues.flatMap(describeRemoval)].join('\n'),
      )
    })
}

/** Describes the pinned image, and whether its tag has moved since. */
function imageFields(status: RunningFn['image_status']): [string, string][] {
  if (status === undefined || status.pinned === null) return []
  const moved = `the tag now points to ${status.tag}; update with: fnd deploy --image`
  const pinned: [string, string] = ['pinned to', status.pinned]
  return status.has_moved ? [pinned, ['moved', moved]] : [pinned]
}

/** Counts the function's instances per node. */
function nodesOf({ instances }: RunningFn): [string, string][] {
  const byNode = Map.groupBy(instances, one => one.node)
  const texts = [...byNode].map(([node, { length }]) => `${length} on node ${node}`)
  return texts.length === 0 ? [] : [['where', texts.join(', ')]]
}

function describeFn(
  app: WireApp,
  fn: RunningFn,
  history: Summary | undefined,
  states: readonly WireService[],
  domains: readonly Domain[],
): string {
  const missing = fn.isolation.measures.filter(measure => !measure.enforced)
  const instances = [
    ['memory', memoryText(fn)],
    ['timeout', `${fn.timeout} s`],
    ['idle timeout', `${fn.idle_timeout} s`],
    ['concurrency', `${fn.concurrency} per instance`],
    ['instances', `${fn.idle} idle, ${fn.busy} busy, ${fn.paused} paused`],
  ] as const
  const isolation = [
    ['isolation', fn.isolation.level],
    ...missing.map(({ name, note }) => ['not enforced', `${name}: ${note}`] as const),
  ] as const
  return formatFields([
    [nounOf({ isService: fn.is_service, isStatic: fn.is_static }), `${app.name}/${fn.name}`],
    ['id', fn.id],
    ...stateFields(states),
    ...domainFields(domains),
    ['image', fn.image],
    ...imageFields(fn.image_status),
    ...(fn.is_static ? [['mode', 'static site'] as const] : instances),
    ...(fn.tcp ?? []).map(({ port, address }) => ['tcp', `${port} at ${address}`] as const),
    ...(fn.published ?? []).map(text => ['published', text] as const),
    ...nodesOf(fn),
    ...historyFields(history),
    ...processFields(fn.process_types),
    ...(fn.rollout ? [['rollout', rolloutText(fn.rollout)] as const] : []),
    ...(fn.data_file ? [['warning', dataWarningOf(fn, fn.data_file)] as const] : []),
    ...(fn.is_static ? [] : isolation),
    ['invoke', endpointOf(fn, invokeEndpoint) ?? ''],
    ...accessFields(`${app.name}/${fn.name}`, fn),
    ['created', fn.created_at ?? ''],
    ['updated', fn.updated_at ?? ''],
    ...entries('config', fn.config),
    ...entries('annotation', fn.annotations),
  ])
}

function memoryText({ memory, annotations }: WireFn): string {
  return annotations?.[limitMemorySetting] === false ? 'no own limit' : `${memory} MiB`
}

function dataWarningOf({ annotations = {} }: Pick<WireFn, 'annotations'>, path: string): string {
  const usesNamedVolumes = [namedVolumesSetting, keepImageVolumesSetting].some(
    key => annotations[key],
  )
  return dataWarning(path, { usesNamedVolumes })
}
