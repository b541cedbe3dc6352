import { hostAnnotations } from '../../model/routing/hosts.ts'
import { methodsSetting } from '../../model/routing/methods.ts'
import type { WireTrigger } from '../../wire/objects.ts'
import { checkPathFlag } from '../deploy/flags/address-check.ts'
import { addHostOptions, hostFieldsFrom } from '../deploy/flags/hosts.ts'
import { hostUrlsOf } from '../deploy/report/addresses.ts'
import type { HostOptions } from '../deploy/types.ts'
import { collectValues, fnArgumentHelp, ownerArgumentHelp } from '../flags/options.ts'
import {
  endpointOf,
  httpEndpoint,
  listApps,
  listFns,
  listTriggers,
  requireApp,
  requireFn,
  requireTrigger,
} from '../objects.ts'
import { formatFields, printTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'
import { entries } from './apps.ts'
import { domainFields, domainsOf, withDomainColumn } from './domains.ts'

interface TriggerOptions extends HostOptions {
  readonly path?: string
  readonly method?: readonly string[]
}

function triggerAnnotations({ method, ...hosts }: TriggerOptions): Record<string, unknown> {
  return {
    ...(method === undefined ? {} : { 'fnd.io/methods': method.map(one => one.toUpperCase()) }),
    ...hostAnnotations(hostFieldsFrom(hosts)),
  }
}

export function addTriggers(program: CliCommand): void {
  const triggers = program
    .command('triggers')
    .alias('trigger')
    .description('manage triggers, which map URLs to services and functions')
    .example('fnd triggers list shop', 'list the URLs of an app')
    .example('fnd triggers create shop/pay pay-v2 --path /v2/pay', 'add a URL')
  addList(triggers)
  addShow(triggers)
  addCreate(triggers)
  addRemove(triggers)
}

function addList(triggers: CliCommand): void {
  triggers
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list the triggers of an app, service or function')
    .argument('[app|app/fn]', `${ownerArgumentHelp} (default: all)`)
    .example('fnd triggers list shop', 'for the whole app')
    .run(list)
}

async function list(session: Session, path: string | undefined): Promise<void> {
  const { client } = session
  const { app, fn } = path?.includes('/')
    ? await requireFn(client, path)
    : { app: path === undefined ? undefined : await requireApp(client, path), fn: undefined }
  const apps = app === undefined ? await listApps(client) : [app]
  const fns = fn === undefined ? await listFns(client, app?.id) : [fn]
  const found: WireTrigger[] = []
  for (const { id } of apps) found.push(...(await listTriggers(client, id, fn?.id)))
  const names = new Map([...apps, ...fns].map(one => [one.id, one.name]))
  const rows = found.map(one => [
    `${names.get(one.app_id)}/${names.get(one.fn_id) ?? one.fn_id}/${one.name}`,
    addressText(one),
    endpointOf(one, httpEndpoint) ?? '',
  ])
  const empty = `no triggers; create one with: fnd triggers create ${app?.name ?? '<app>'}/<fn> <name> --path /x`
  const table = withDomainColumn(
    ['TRIGGER', 'PATH', 'URL'],
    rows,
    found.map(one => [one]),
  )
  await printTable(session, found, ...table, empty)
}

function addressText({ source, annotations }: WireTrigger): string {
  const methods = annotations?.[methodsSetting]
  return Array.isArray(methods) ? `${methods.join()} ${source}` : source
}

function addShow(triggers: CliCommand): void {
  triggers
    .command('show')
    .alias('inspect')
    .description('show a trigger')
    .argument('<app/fn/trigger>', 'trigger, as app/name/trigger')
    .example('fnd triggers show shop/pay/pay', 'show its path and URL')
    .run(async (session, path: string) => {
      const { trigger } = await requireTrigger(session.client, path)
      await session.print(trigger, () => describeTrigger(path, trigger))
    })
}

function addCreate(triggers: CliCommand): void {
  const command = triggers
    .command('create')
    .description('add a URL to a service or function')
    .argument('<app/fn>', fnArgumentHelp)
    .argument('<name>', 'trigger name')
    .option('--path <path>', 'URL path under /t/<app> (default: /<name>)')
    .option(
      '--method <method>',
      'accept only this HTTP method; repeatable (default: all)',
      collectValues,
    )
  addHostOptions(command)
    .example('fnd triggers create shop/pay pay-v2 --path /v2/pay', 'at /t/shop/v2/pay')
    .example(
      "fnd triggers create shop/user user --path '/users/:id' --method GET",
      'at /t/shop/users/7',
    )
    .run(async (session, path: string, name: string, options: TriggerOptions) => {
      checkPathFlag(session, options.path)
      const { app, fn } = await requireFn(session.client, path)
      const trigger = await session.client.request('POST /v2/triggers', {
        body: {
          name,
          app_id: app.id,
          fn_id: fn.id,
          type: 'http',
          source: options.path ?? `/${name}`,
          annotations: triggerAnnotations(options),
        },
      })
      await session.print(trigger, () => endpointOf(trigger, httpEndpoint) ?? `created ${name}`)
      // Scripts take all of standard output for the URL.
      const { host_urls: urls = [] } = hostUrlsOf(session.client.callsUrl, trigger)
      if (!session.isJson) for (const url of urls) session.terminal.note(`also at ${url}`)
    })
}

function addRemove(triggers: CliCommand): void {
  triggers
    .command('rm')
    .alias('delete')
    .description('delete a trigger')
    .argument('<app/fn/trigger>', 'trigger, as app/name/trigger')
    .example('fnd triggers rm shop/pay/pay-v2', 'shop/pay is kept')
    .run(async (session, path: string) => {
      const { trigger } = await requireTrigger(session.client, path)
      await session.client.request('DELETE /v2/triggers/:trigger_id', { trigger_id: trigger.id })
      await session.print({ deleted: trigger.id }, () => `deleted trigger ${path}`)
    })
}

function describeTrigger(path: string, trigger: WireTrigger): string {
  return formatFields([
    ['trigger', path],
    ['id', trigger.id],
    ['type', trigger.type],
    ['path', trigger.source],
    ['url', endpointOf(trigger, httpEndpoint) ?? ''],
    ...domainFields(domainsOf([trigger])),
    ['created', trigger.created_at ?? ''],
    ['updated', trigger.updated_at ?? ''],
    ...entries('annotation', trigger.annotations),
  ])
}
