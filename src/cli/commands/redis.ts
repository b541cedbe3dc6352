import type { Command } from 'commander'
import { isLoopback } from '../../base/address.ts'
import type { RedisReport, WireRedisUsage } from '../../wire/redis.ts'
import { requireApp } from '../objects.ts'
import { addExamples, noWaitOption } from '../options.ts'
import { type Host, type Session, withSession } from '../session.ts'
import { formatFields, formatTable } from '../table.ts'

export type WireRedis = { readonly enabled: false } | ({ readonly enabled: true } & RedisReport)

interface Change {
  readonly name: string
  readonly description: string
  readonly method: string
  readonly path: string
  readonly done: (app: string) => string
}

const changes: readonly Change[] = [
  {
    name: 'enable',
    description: "give an app's functions REDIS_URL; running instances are replaced",
    method: 'PUT',
    path: '',
    done: app => `Redis is enabled for ${app}; its instances get REDIS_URL`,
  },
  {
    name: 'flush',
    description: 'delete all keys of an app',
    method: 'POST',
    path: '/flush',
    done: app => `deleted all keys of ${app}`,
  },
  {
    name: 'rotate',
    description: 'replace the password; connections are closed, and instances are replaced',
    method: 'POST',
    path: '/rotate',
    done: app => `replaced the password; outside programs need the new URL: fnd redis url ${app}`,
  },
  {
    name: 'disable',
    description: 'delete all keys of an app, and remove its REDIS_URL',
    method: 'DELETE',
    path: '',
    done: app => `Redis is disabled for ${app}, and its keys are deleted`,
  },
]

export function addRedis(program: Command, host: Host): void {
  const redis = program
    .command('redis')
    .description('give an app a built-in Redis, for sessions, sockets, caches and queues')
  addExamples(redis, [
    ['fnd redis enable shop', 'its instances get REDIS_URL'],
    ['fnd redis url shop', 'for redis-cli -u and other programs'],
  ])
  const add = (
    name: string,
    text: string,
    run: (session: Session, app: string) => Promise<void>,
  ) => {
    const command = redis.command(name).description(text).argument('<app>', 'app name')
    command.action(withSession(host, run))
    addExamples(command, [[`fnd redis ${name} shop`, 'for the app shop']])
    return command
  }
  for (const { name, description, method, path, done } of changes) {
    const command = add(name, description, async (session, app) => {
      const state = (await request(session, app, method, path)) as WireRedis
      const notes = name === 'enable' ? notConnected(state).map(text => `note: ${text}`) : []
      await session.print(state, () => [done(app), ...notes].join('\n'))
    })
    if (name !== 'flush') command.addOption(noWaitOption())
  }
  add('url', "print a URL of the node that is asked, with the app's password", printUrl)
  add('info', "show an app's keys, size and connections", async (session, app) => {
    const state = (await request(session, app, 'GET', '')) as WireRedis
    await session.print(state, () => describe(app, state))
  })
  const list = redis
    .command('list')
    .alias('ls')
    .description('list the apps that have Redis, the largest first')
    .action(withSession(host, listUsage))
  addExamples(list, [['fnd redis list', 'keys, size and connections of each']])
}

async function listUsage(session: Session): Promise<void> {
  const usage = (await session.client.json('GET', '/fnd/v1/redis?limit=1000')) as WireRedisUsage
  const rows = usage.items.map(one => [
    one.app,
    String(one.keys ?? '-'),
    `${mebibytes(one.bytes)} of ${mebibytes(one.bytes_max)}`,
    String(one.connections),
  ])
  const heading = ['APP', 'KEYS', 'SIZE', 'CONNECTIONS']
  await session.print(usage.items, () =>
    rows[0] ? formatTable(heading, rows) : 'no app has Redis',
  )
  if (usage.count > rows.length) session.terminal.note(`${usage.count} apps have Redis`)
}

async function request({ client }: Session, app: string, method: string, path: string) {
  return client.json(method, `/fnd/v1/apps/${(await requireApp(client, app)).id}/redis${path}`)
}

async function printUrl(session: Session, app: string): Promise<void> {
  const urls = (await request(session, app, 'GET', '/url')) as { url: string; local_url: string }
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
  if (!state.enabled) return `Redis is not enabled for ${app}; enable it: fnd redis enable ${app}`
  return formatFields([
    ['address', state.address],
    ['keys', String(state.keys ?? 'unknown without a leader')],
    ['size', `${mebibytes(state.bytes)} of ${mebibytes(state.bytes_max)}`],
    ['connections', String(state.connections)],
    ['channels', String(state.channels)],
    ...notConnected(state).map(text => ['note', text] as const),
  ])
}
