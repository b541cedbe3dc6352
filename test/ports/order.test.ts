/** Clients stop before their database, and start after it. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { clusterTimeoutMs, LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { Workspace } from '../deploy/workspace.ts'
import { until } from '../until.ts'
import { ask } from './tcp-client.ts'

setDefaultTimeout(3 * clusterTimeoutMs)

/** Keeps a list of events. It is slow to start. */
const db = `const fs = require('fs')
const add = event => fs.appendFileSync('data/events', event + '\\n')
const net = require('net')
const server = net.createServer(client => client.on('error', () => {}).on('data', event => {
  if (String(event) !== 'list') add(event)
  client.end(fs.readFileSync('data/events'))
}))
if (process.env.BROKEN) process.exit(1)
setTimeout(() => server.listen(5432, () => add(Date.now() + ' db started')), 1000)
process.on('SIGTERM', () => process.exit(add(Date.now() + ' db stopped')))`
/** Reports its start, and its stop after a second of last work, each on a new connection. */
const client = `const name = process.env.FND_PROCESS ?? process.env.FN_FN_NAME
const report = event => new Promise(done => {
  const [host, port] = process.env.DB.split(':')
  const line = Date.now() + ' ' + name + ' ' + event
  require('net').connect(port, host).on('error', () => {}).on('close', done).resume().write(line)
})
report('started')
const { PORT } = process.env
if (PORT) require('http').createServer((_, out) => out.end(name)).listen(PORT)
if (name === 'pool') require('net').createServer(one => one.end()).listen(6432)
setInterval(() => {}, 1000)
process.on('SIGTERM', () => setTimeout(() => report('stopped').then(() => process.exit()), 1000))`
const project = `name: shop
functions:
  db: { code: db, start: node db.js, volumes: [data], tcp: [5432] }
  pool: { code: pool, start: node client.js, tcp: [6432], config: { DB: '\${tcp:db:5432}' } }
  web: { code: web, config: { DB: '\${tcp:db:5432}' } }
`

let cluster: LocalCluster
let work: Workspace
let address: string

async function setUp(): Promise<void> {
  cluster = await LocalCluster.prepare(3)
  await cluster.node(0).start()
  work = new Workspace(cluster.node(0), {
    'app.yaml': project,
    'db/db.js': db,
    'pool/client.js': client,
    'web/client.js': client,
    'web/Procfile': 'web: node client.js\nworker: node client.js\n',
  })
  await work.ok('deploy --no-check')
  address = (await work.json('fns show shop/db')).tcp[0].address
  await eventsUntil(0, ['web started', 'worker.1 started'])
}

async function tearDown(): Promise<void> {
  work[Symbol.dispose]()
  await cluster[Symbol.asyncDispose]()
}

beforeAll(setUp)
afterAll(tearDown)

/** What tests leave behind: no events to come, late stops, late starts too, or a drained node. */
const states = ['settled', 'stopping', 'starting', 'drained'] as const
let leftState = 0

/** Replaces the cluster if another test has disturbed it more than this one will. */
async function prepareToLeave(state: (typeof states)[number]): Promise<void> {
  if (leftState > states.indexOf(state)) {
    await tearDown()
    await setUp()
  }
  leftState = states.indexOf(state)
}

/** The events after `sinceMs` in the order of their times, once all of `awaited` are among them. */
function eventsUntil(sinceMs: number, awaited: readonly string[]): Promise<string[]> {
  const read = async () => {
    const lines = (await ask(address, 'list')).split('\n').sort()
    const events = lines.filter(one => Number.parseInt(one, 10) > sinceMs).map(one => one.slice(14))
    return awaited.every(event => events.includes(event)) ? events : undefined
  }
  return until(read, awaited.join(), clusterTimeoutMs)
}

async function expectOrderThrough(restart: () => Promise<unknown>): Promise<void> {
  await prepareToLeave('settled')
  const sinceMs = Date.now()
  await restart()
  const events = await eventsUntil(sinceMs, ['web started', 'worker.1 started'])
  expect(events.slice(0, 2).sort()).toEqual(['web stopped', 'worker.1 stopped'])
  expect(events.slice(2, 6)).toEqual(['pool stopped', 'db stopped', 'db started', 'pool started'])
}

test('in a restart of fnd', () =>
  expectOrderThrough(async () => {
    expect(await cluster.node(0).stop()).toBe(0)
    await cluster.node(0).start()
  }))

test('in fnd stop and fnd start', () =>
  expectOrderThrough(async () => {
    await work.ok('stop shop')
    await work.ok('start shop')
  }))

test("a change of the app's config starts the new clients after the new database", async () => {
  await prepareToLeave('stopping')
  const sinceMs = Date.now()
  await work.ok('config set shop COLOUR=blue')
  const events = await eventsUntil(sinceMs, ['web started', 'worker.1 started'])
  expect(events.filter(one => one.endsWith('started')).slice(0, 2)).toEqual([
    'db started',
    'pool started',
  ])
})

test('a database that cannot start does not hold up its clients', async () => {
  await prepareToLeave('starting')
  await work.ok('stop shop/db')
  await work.ok('fns update shop/db --config BROKEN=1 --start-timeout 600')
  await work.fails('start shop/db')
  await work.ok('fns update shop/web --stop-timeout 1')
  await work.ok('restart shop/web')
  await work.ok('fns update shop/web --stop-timeout 10')
  await work.ok('fns update shop/db --config BROKEN=')
  await eventsUntil(0, [])
})

test('in a drain', async () => {
  await prepareToLeave('drained')
  for (const node of cluster.nodes.slice(1)) await node.start()
  await cluster.waitUntilHealthy()
  const sinceMs = Date.now()
  await work.ok('nodes drain 1')
  const events = await eventsUntil(sinceMs, ['db started'])
  const before = events.slice(0, events.indexOf('db stopped'))
  expect(before).toContain('worker.1 stopped')
  expect(before).toContain('pool stopped')
})
