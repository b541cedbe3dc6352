import { CliError } from '../../base/cli-error.ts'
import { memoryQuotaSetting } from '../../model/memory-quota.ts'
import { networkAnnotations } from '../../model/network/app-network.ts'
import { allowHostSetting } from '../../model/network/host-access.ts'
import { allowedPortsSetting } from '../../model/network/published-ports.ts'
import type { BodyOf } from '../../wire/client.ts'
import type { WireNetworkGap, WireTrigger } from '../../wire/objects.ts'
import { describeRemoval, listBacklogs } from '../backlogs.ts'
import { changeAndWait } from '../changes.ts'
import { requireConsent, yesOption } from '../consent/confirm.ts'
import { keyJson, keyValue, noWaitOption } from '../flags/options.ts'
import { countByKind } from '../fn-kinds.ts'
import { type AppWithUse, quotaFields, quotaFlag, withQuotaUse } from '../limits/quota.ts'
import { listApps, listFns, listTriggers, requireApp } from '../objects.ts'
import { formatFields, formatTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'
import {
  type Domain,
  domainFields,
  domainsOf,
  listTriggersOf,
  withDomainColumn,
} from './domains.ts'
import { describeKeys, describeSecrets, exportAdvice } from './losses.ts'
import {
  allowFromFlag,
  allowHostFlag,
  networkFields,
  networkOf,
  readNetworkGaps,
} from './network.ts'
import { allowPortsFlag, type PublishedService, publishedFields, publishedOf } from './published.ts'

interface AppOptions {
  readonly config?: Readonly<Record<string, string>>
  readonly annotation?: Readonly<Record<string, unknown>>
  readonly syslogUrl?: string
  readonly memoryQuota?: number | ''
  readonly isolated?: boolean
  readonly allowFrom?: readonly string[]
  readonly allowPorts?: string
  readonly allowHost?: string
}

export function addApps(program: CliCommand): void {
  const apps = program
    .command('apps')
    .alias('app')
    .description('manage apps, which group services and functions')
    .example('fnd apps list', 'list all apps')
    .example('fnd apps create shop --config REGION=eu', 'create an app with a variable')
  addList(apps)
  addShow(apps)
  addCreate(apps)
  addUpdate(apps)
  addRemove(apps)
}

function addList(apps: CliCommand): void {
  apps
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list all apps')
    .example('fnd apps list', 'as a table')
    .example('fnd apps list --json', 'for scripts')
    .run(async session => {
      const found = await withQuotaUse(session.client, await listApps(session.client))
      const triggers = session.isJson ? [] : await listTriggersOf(session.client, found)
      await session.print(found, () =>
        found.length === 0
          ? 'no apps yet; deploy one with: fnd deploy <file-or-dir>'
          : tableOf(found, triggers),
      )
    })
}

function tableOf(apps: readonly AppWithUse[], triggers: readonly WireTrigger[]): string {
  const columns = apps.some(app => app.memory) ? 4 : 3
  const rows = apps.map(({ name, id, updated_at = '', memory }) =>
    [name, id, updated_at, memory ? `${memory.used_mb} of ${memory.quota_mb} MiB` : '-'].slice(
      0,
      columns,
    ),
  )
  const heading = ['NAME', 'ID', 'UPDATED', 'MEMORY QUOTA'].slice(0, columns)
  const byApp = Map.groupBy(triggers, one => one.app_id)
  return formatTable(
    ...withDomainColumn(
      heading,
      rows,
      apps.map(({ id }) => byApp.get(id)),
    ),
  )
}

function addShow(apps: CliCommand): void {
  apps
    .command('show')
    .alias('inspect')
    .description('show an app with its domains, published ports, config and annotations')
    .argument('<app>', 'app name')
    .example('fnd apps show shop', 'show the app shop')
    .run(async (session, name: string) => {
      const found = await requireApp(session.client, name)
      const [app = found] = await withQuotaUse(session.client, [found])
      const domains = domainsOf(await listTriggers(session.client, app.id))
      const fns = await listFns(session.client, app.id)
      const published = publishedOf(fns)
      const names = new Map(fns.map(({ id, name }) => [id, name]))
      const gaps = await readNetworkGaps(session.client, app)
      const shown = {
        ...app,
        ...networkOf(app),
        ...(gaps.length > 0 && { network_gaps: gaps }),
        ...(domains.length > 0 && { domains }),
        ...(published.length > 0 && { published }),
      }
      await session.print(shown, () => describeApp(app, domains, names, gaps, published))
    })
}

function addCreate(apps: CliCommand): void {
  withAppOptions(apps.command('create'))
    .description('create an app')
    .argument('<name>', 'app name: letters, digits, _ and -')
    .example('fnd apps create shop --config REGION=eu', 'with an environment variable')
    .run(async (session, name: string, options: AppOptions) => {
      // A new app has no setting to remove.
      const { allowFrom, ...others } = options
      const given = { ...others, ...(allowFrom?.length && { allowFrom }) }
      const body = { name, ...appFieldsFrom(given) }
      const app = await session.client.request('POST /v2/apps', { body })
      await session.print(app, () => `created app ${app.name}`)
    })
}

function addUpdate(apps: CliCommand): void {
  withAppOptions(apps.command('update'))
    .description('change an app; settings that you omit stay unchanged')
    .addOption(noWaitOption())
    .option(...yesOption)
    .argument('<app>', 'app name')
    .example('fnd apps update shop --config REGION=', 'remove a variable')
    .example('fnd apps update shop --memory-quota 2g', 'limit its memory on each node')
    .example('fnd apps update db --allow-from shop', 'admit shop to its private ports')
    .example('fnd apps update shop --allow-host 5432', "let it reach the host's PostgreSQL")
    .run(async (session, name: string, options: AppOptions) => {
      const old = await requireApp(session.client, name)
      const app = await changeAndWait(session, 'PUT /v2/apps/:app_id', {
        app_id: old.id,
        body: appFieldsFrom(options),
      })
      await session.print(app, () => `updated app ${name}`)
    })
}

function addRemove(apps: CliCommand): void {
  apps
    .command('rm')
    .alias('delete')
    .description('delete an app with its secrets and Redis keys')
    .argument('<app>', 'app name')
    .option('--recursive', 'also delete its services, functions and triggers')
    .option(...yesOption)
    .example('fnd apps rm shop --recursive', 'delete the app and everything in it')
    .run(removeApp)
}

async function removeApp(
  session: Session,
  name: string,
  { recursive }: { readonly recursive?: boolean },
): Promise<void> {
  const { client, terminal } = session
  const app = await requireApp(client, name)
  const fns = await listFns(client, app.id)
  if (fns.length > 0 && !recursive) {
    throw new CliError('failed', `app ${name} has ${await countByKind(client, fns)}`, {
      hint: 'delete them too with --recursive',
    })
  }
  const keys = await describeKeys(client, app.id)
  const secrets = await describeSecrets(client, app.id)
  const losses = [fns.length > 0 && (await countByKind(client, fns)), secrets, keys]
    .filter(Boolean)
    .join(', ')
  if (losses !== '') {
    const advice = keys === undefined ? '' : `\n${await exportAdvice(client, app.name, app.id)}`
    const loss = `This deletes the app ${app.name} with ${losses}. Volumes are kept.${advice}`
    const databases = await session.discards.takeWarnings(
      client,
      fns.map(({ id }) => id),
    )
    await requireConsent(session, {
      loss: [loss, ...databases].join('\n'),
      action: 'deleting an app',
      word: app.name,
    })
  }
  const queues = (await listBacklogs(client)).filter(
    one => !one.deleted && one.function?.startsWith(`${app.name}/`),
  )
  await client.request('DELETE /v2/apps/:app_id', { app_id: app.id })
  await session.print({ deleted: app.id, ...(queues.length > 0 && { queues }) }, () =>
    [`deleted app ${name}`, ...queues.flatMap(describeRemoval)].join('\n'),
  )
  if (losses !== '') terminal.note(`deleted with it: ${losses}`)
}

function withAppOptions(command: CliCommand): CliCommand {
  return command
    .option('--config <KEY=VALUE>', 'set a variable for the whole app; repeatable', keyValue)
    .option('--annotation <KEY=JSON>', 'set an annotation; repeatable', keyJson)
    .option(
      '--syslog-url <url>',
      'send its output to this syslog server (udp, tcp, tcp+tls, unix or unixgram)',
    )
    .option(
      '--memory-quota <size>',
      'memory for its instances and processes on each node; "" for no limit; admins only',
      quotaFlag,
    )
    .option('--isolated', 'close its private ports to other apps; the default for a new app')
    .option('--no-isolated', "open its private ports to other apps' processes")
    .option(
      '--allow-from <app>',
      'admit this app to its private ports; repeatable; replaces the list; "" for none',
      allowFromFlag,
    )
    .option(
      '--allow-ports <ports>',
      'ports that its deployers may publish, such as 2200-2299; repeatable; replaces the list; "" for none; admins only',
      allowPortsFlag,
    )
    .option(
      '--allow-host <targets>',
      'what it may reach of the host: ports on loopback, metadata, or all; repeatable; replaces the list; "" for none; admins only',
      allowHostFlag,
    )
}

function appFieldsFrom(options: AppOptions): BodyOf<'PUT /v2/apps/:app_id'> {
  const { annotation, memoryQuota, isolated, allowFrom, allowPorts, allowHost } = options
  const annotations = {
    ...annotation,
    ...(memoryQuota !== undefined && { [memoryQuotaSetting]: memoryQuota }),
    ...(allowPorts !== undefined && { [allowedPortsSetting]: allowPorts }),
    ...(allowHost !== undefined && { [allowHostSetting]: allowHost }),
    ...networkAnnotations(isolated, allowFrom),
  }
  return {
    ...(options.config === undefined ? {} : { config: options.config }),
    ...(Object.keys(annotations).length === 0 ? {} : { annotations }),
    ...(options.syslogUrl === undefined ? {} : { syslog_url: options.syslogUrl }),
  }
}

function describeApp(
  app: AppWithUse,
  domains: readonly Domain[],
  fnNames: ReadonlyMap<string, string>,
  gaps: readonly WireNetworkGap[],
  published: readonly PublishedService[],
): string {
  return formatFields([
    ['name', app.name],
    ['id', app.id],
    ...domainFields(domains, fnNames),
    ...publishedFields(app, published),
    ...(app.syslog_url === undefined ? [] : [['syslog', app.syslog_url] as const]),
    ...quotaFields(app),
    ...networkFields(app, gaps),
    ['created', app.created_at ?? ''],
    ['updated', app.updated_at ?? ''],
    ...entries('config', app.config),
    ...entries('annotation', app.annotations),
  ])
}

/** Returns one `label  KEY=VALUE` row per key. */
export function entries(
  label: string,
  map: Readonly<Record<string, unknown>> | null | undefined,
): [string, string][] {
  return Object.entries(map ?? {}).map(([key, value]) => [
    label,
    `${key}=${typeof value === 'string' ? value : JSON.stringify(value)}`,
  ])
}
