import { isLoopback } from '../../base/parse/address.ts'
import type { WireRedis } from '../../wire/redis.ts'
import { changeAndWait } from '../changes.ts'
import { requireConsent, yesOption } from '../consent/confirm.ts'
import { noWaitOption } from '../flags/options.ts'
import { requireApp } from '../objects.ts'
import { formatFields, printTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'
import { describeKeys, exportAdvice } from './losses.ts'
import { addRedisCopy } from './redis-copy/commands.ts'

const changes = [
  {
    name: 'enable',
    description: 'give an app REDIS_URL; running instances are replaced',
    route: 'PUT /fnd/v1/apps/:app_id/redis',
    done: (app: string) => `Redis is enabled for ${app}; its instances get REDIS_URL`,
  },
  {
    name: 'flush',
    description: 'delete all keys of an app',
    route: 'POST /fnd/v1/apps/:app_id/redis/flush',
    done: (app: string) => `deleted all keys of ${app}`,
  },
  {
    name: 'rotate',
    description: 'replace the password; connections are closed, and instances are replaced',
    route: 'POST /fnd/v1/apps/:app_id/redis/rotate',
    done: (app: string) =>
      `replaced the password; outside programs need the new URL: fnd redis url ${app}`,
  },
  {
    name: 'disable',
    description: 'delete all keys of an app, and remove its REDIS_URL',
    route: 'DELETE /fnd/v1/apps/:app_id/redis',
    done: (app: string) => `Redis is disabled for ${app}, and its keys are deleted`,
  },
] as const

export function addRedis(program: CliCommand): void {
  const redis = program
    .command('redis')
    .description('give an app a built-in Redis, for sessions, sockets, caches and queues')
    .example('fnd redis enable shop', 'its instances get REDIS_URL')
    .example('fnd redis url shop', 'for redis-cli -u and other programs')
  const add = (name: string, description: string) =>
    redis
      .command(name)
      .description(description)
      .argument('<app>', 'app name')
      .example(`fnd redis ${name} shop`, 'for the app shop')
  for (const { name, description, route, done } of changes) {
    const deletesKeys = name === 'flush' || name === 'disable'
    const command = add(name, description).option(...yesOption)
    command.run(async (session, app: string) => {
      const { client, terminal } = session
      const input = await appInput(session, app)
      const keys = deletesKeys ? await describeKeys(client, input.app_id) : undefined
      if (keys !== undefined) {
        const advice = await exportAdvice(client, app, input.app_id)
        const loss = `This deletes ${keys} of ${app}.\n${advice}`
        await requireConsent(session, { loss, action: 'deleting keys', word: app })
      }
      const state = await changeAndWait(session, route, input)
      if (keys !== undefined) terminal.note(`deleted ${keys}`)
      const notes = name === 'enable' ? notConnected(state).map(text => `note: ${text}`) : []
      await session.print(state, () => [done(app), ...notes].join('\n'))
    })
    if (name !== 'flush') command.addOption(noWaitOption())
  }
  add('url', "print a URL of the node that is asked, with the app's password").run(printUrl)
  add('info', "show an app's keys, size and connections").run(async (session, app: string) => {
    const state = await session.client.request(
      'GET /fnd/v1/apps/:app_id/redis',
      await appInput(session, app),
    )
    await session.print(state, () => describe(app, state))
  })
  redis
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list the apps that have Redis, the largest first')
    .example('fnd redis list', 'keys, size and connections of each')
    .run(listUsage)
  addRedisCopy(redis)
}

async function listUsage(session: Session): Promise<void> {
  const usage = await session.client.request('GET /fnd/v1/redis', { query: { limit: 1000 } })
  const rows = usage.items.map(one => [
    one.app,
    String(one.keys ?? '-'),
    `${mebibytes(one.bytes)} of ${mebibytes(one.bytes_max)}`,
    String(one.connections),
  ])
  const heading = ['APP', 'KEYS', 'SIZE', 'CONNECTIONS']
  await printTable(session, usage.items, heading, rows, 'no app has Redis')
  if (usage.count > rows.length) session.terminal.note(`${usage.count} apps have Redis`)
}

async function appInput({ client }: Session, name: string): Promise<{ app_id: string }> {
  return { app_id: (await requireApp(client, name)).id }
}

async function printUrl(session: Session, app: string): Promise<void> {
  const urls = await session.client.request(
    'GET /fnd/v1/apps/:app_id/redis/url',
    await appInput(session, app),
  )
  const { hostname } = new URL(session.client.url)
  if (urls.url === urls.local_url && !isLoopback(hostname.replace(/^\[|\]$/g, ''))) {
    session.terminal.note(
      `this URL works only on the machine ${hostname}; FND_REDIS_LISTEN opens a port with TLS`,
    )
  }
  await session.print(urls, () => urls.url)
}

function notConnected(state: WireRedis): string[] {
  if (!state.enabled) return []
  return state.not_connected.map(({ fn, reason }) => `${fn} does not use this Redis: ${reason}`)
}

export function mebibytes(bytes: number): string {
  return `${(bytes / 2 ** 20).toFixed(1)} MiB`
}

function describe(app: string, state: WireRedis): string {
  if (!state.enabled) {
    const kept = state.kept_keys === undefined ? '' : ', and its keys are kept'
    return `Redis is not enabled for ${app}${kept}; enable it: fnd redis enable ${app}`
  }
  return formatFields([
    ['address', state.address],
    ['keys', String(state.keys ?? 'unknown without a leader')],
    ['size', `${mebibytes(state.bytes)} of ${mebibytes(state.bytes_max)}`],
    ['connections', String(state.connections)],
    ['channels', String(state.channels)],
    ...notConnected(state).map(text => ['note', text] as const),
  ])
}
