/**
 * PostgreSQL and RabbitMQ on a machine of 2 GiB, under the shipped unit. A client writes to both
 * during each event, and afterwards they must have every write that they acknowledged.
 */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { join } from 'node:path'
import { makeDeb } from '../../../packaging/deb.ts'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { countSleepers, sleepersLine, uniqueSeconds } from '../docker/sleepers.ts'
import { runSteps, storyMs } from '../story.ts'
import { firstBootMs, Machine } from './machine.ts'

const waitMs = 180_000
setDefaultTimeout(2 * waitMs)

const stores = ['postgres', 'rabbitmq'] as const
type Store = (typeof stores)[number]
const acknowledged: Record<Store, string[]> = { postgres: [], rabbitmq: [] }
let machine: Machine

const project = `name: shop
functions:
  db:
    image: postgres:15
    pull: never
    volumes: [/var/lib/postgresql/data]
    tcp: [5432]
    start_timeout: 180
    config: { POSTGRES_PASSWORD: secret }
  broker:
    image: rabbitmq:3
    pull: never
    volumes: [/var/lib/rabbitmq]
    tcp: [5672]
    start_timeout: 180
    stop_timeout: 60
  web:
    code: web
    start: node orders.js
    config:
      DATABASE_URL: postgres://postgres:secret@\${tcp:db:5432}/postgres
      AMQP_URL: amqp://\${tcp:broker:5672}
`
const leak = `const kept = []
require('http').createServer((request, response) => {
  if (request.url.endsWith('/leak')) setInterval(() => kept.push(Buffer.alloc(4 << 20, 1)), 100)
  response.end()
}).listen(process.env.PORT)`

beforeAll(async () => {
  machine = await Machine.boot('node1', { memoryMb: 2048, hasDockerDisk: true })
  await machine.put(binary, 'fnd')
  await machine.run('systemctl enable --now docker')
  await machine.importImage('postgres', 'postgres:15')
  await machine.importImage('rabbitmq', 'rabbitmq:3')
  const entrypoints = [join(import.meta.dir, 'fixtures/orders.ts')]
  const [client] = (await Bun.build({ entrypoints, target: 'bun' })).outputs
  await machine.write('shop/web/orders.js', (await client?.text()) ?? '')
  await machine.write('shop/app.yaml', project)
  await machine.write('leak/leak.js', leak)
  await machine.run('./fnd service install')
}, firstBootMs)

afterAll(() => machine?.[Symbol.asyncDispose]())

function request(path: string, flags = '') {
  return machine.attempt(`curl -fsS -m 20 ${flags} http://127.0.0.1:8080/t/shop/web/${path}`)
}

async function write(store: Store): Promise<boolean> {
  const id = crypto.randomUUID()
  const isAcknowledged = (await request(`${store}/${id}`, '-X POST')).text === id
  if (isAcknowledged) acknowledged[store].push(id)
  return isAcknowledged
}

async function list(store: Store): Promise<string[]> {
  const { code, text } = await request(store)
  expect(code, text).toBe(0)
  return JSON.parse(text)
}

/** Returns how many writes failed during the event. */
async function whileWriting(event: () => Promise<unknown>): Promise<number> {
  let isOver = false
  let failures = 0
  const keepWriting = async (store: Store) => {
    for (; !isOver; await Bun.sleep(200)) if (!(await write(store))) failures += 1
    await until(() => write(store), `${store} takes a write`, waitMs)
  }
  const happening = event().finally(() => {
    isOver = true
  })
  await Promise.all([happening, ...stores.map(keepWriting)])
  for (const store of stores) {
    const stored = await list(store)
    expect(acknowledged[store].filter(id => !stored.includes(id))).toEqual([])
  }
  return failures
}

/** The id and the start time of each container with a volume. */
async function databases(): Promise<string[]> {
  const filters = '-f volume=/var/lib/postgresql/data -f volume=/var/lib/rabbitmq'
  const text = await machine.run(
    `docker inspect -f '{{.Id}} {{.State.StartedAt}}' $(docker ps -q ${filters})`,
  )
  const lines = text.split('\n').sort()
  expect(lines).toHaveLength(2)
  return lines
}

const mainPid = () => machine.run('systemctl show fnd -P MainPID')
const logOf = (name: string) => machine.run(`fnd logs shop/${name} --lines 10000`)

async function expectNoRestartBy(event: () => Promise<unknown>): Promise<void> {
  const [before, pid] = [await databases(), await mainPid()]
  await whileWriting(async () => {
    await event()
    await until(async () => ![pid, '0'].includes(await mainPid()), 'fnd runs again', waitMs)
  })
  expect(await databases()).toEqual(before)
}

/** Each orderly stop of the client adds a write to both stores, if they are still there. */
async function farewells(): Promise<number[]> {
  const lists = await Promise.all(stores.map(list))
  return lists.map(ids => ids.filter(id => id.startsWith('farewell')).length)
}

/** The first deploy starts each server once. */
async function deployProject(): Promise<void> {
  await machine.run('cd shop; fnd deploy')
  await whileWriting(() => Bun.sleep(1000))
  expect((await logOf('db')).match(/ready to accept connections/g)).toHaveLength(1)
  expect((await logOf('broker')).match(/Server startup complete/g)).toHaveLength(1)
}

/** The unit must leave fnd the capabilities to find and signal the processes of another user. */
async function enterDatabase(): Promise<void> {
  const enter = 'fnd enter shop/db --user postgres --'
  expect(await machine.run(`${enter} psql -Atc 'SELECT current_user'`)).toBe('postgres')
  const seconds = uniqueSeconds()
  await machine.write('sleepers', `exec ${enter} '${sleepersLine(seconds)}'`)
  await machine.run('systemd-run --unit sleepers sh "$PWD/sleepers"')
  await until(() => countSleepers(seconds) === 3, 'the command runs', waitMs)
  await machine.run('systemctl kill --signal KILL sleepers')
  await until(() => countSleepers(seconds) === 0, 'its processes are gone', waitMs)
}

/** A restart of the servers keeps their data. */
async function restartServers(): Promise<void> {
  const before = await databases()
  await whileWriting(() => machine.run('fnd restart shop/db; fnd restart shop/broker'))
  expect((await databases()).filter(one => before.includes(one))).toEqual([])
}

/** A crash of fnd restarts neither, and is reported. */
async function crashFnd(): Promise<void> {
  await expectNoRestartBy(() => machine.run('kill -9 $(systemctl show fnd -P MainPID)'))
  expect(await machine.run('fnd status')).toContain('crash')
}

/** An upgrade by fnd service install restarts neither. */
async function upgradeByInstall(): Promise<void> {
  await expectNoRestartBy(() => machine.run('./fnd service install'))
}

/** An upgrade by the package restarts neither. */
async function upgradeByPackage(): Promise<void> {
  const architecture = process.arch === 'arm64' ? 'arm64' : 'amd64'
  const deb = await makeDeb({ executable: binary, version: '1.0.0', architecture })
  await machine.run('cat > fnd.deb', new Blob([deb]))
  await expectNoRestartBy(() => machine.run('dpkg -i fnd.deb'))
  await expectNoRestartBy(() => machine.run('/usr/bin/fnd service install'))
  expect(await machine.run('ls /run')).not.toContain('fnd-upgrade')
}

/** An upgrade with other settings for containers stops them in order. */
async function upgradeWithOtherSettings(): Promise<void> {
  const before = await farewells()
  const install = 'echo FND_MAX_PIDS=60 >> /etc/fnd/fnd.env; /usr/bin/fnd service install'
  await whileWriting(() => machine.run(install))
  expect(await farewells()).toEqual(before.map(count => count + 1))
  expect(await machine.run('journalctl -u fnd -o cat')).toContain('a restart of all containers')
}

/** A neighbour's leak harms only the neighbour. */
async function leakInNeighbour(): Promise<void> {
  const before = await databases()
  await machine.run("fnd deploy leak --app blog --name web --start 'node leak.js' --memory 4096")
  const isEnded = async () => (await machine.run('fnd logs blog/web')).includes('no memory left')
  const failures = await whileWriting(async () => {
    await machine.run('curl -fsS http://127.0.0.1:8080/t/blog/web/leak')
    while (!(await isEnded())) await Bun.sleep(2000)
  })
  expect(failures).toBe(0)
  expect(await databases()).toEqual(before)
}

/** In a reboot, the client stops before the servers and starts after them. */
async function rebootMachine(): Promise<void> {
  const before = await farewells()
  await whileWriting(() => machine.reboot())
  expect(await farewells()).toEqual(before.map(count => count + 1))
  expect(await logOf('db')).not.toContain('not properly shut down')
}

/** A plain stop leaves no container. */
async function stopService(): Promise<void> {
  await machine.run('systemctl stop fnd')
  expect(await machine.run('docker ps -aq')).toBe('')
}

test(
  'the databases keep every write through restarts, upgrades, a leak and a reboot',
  async () => {
    await runSteps([
      deployProject,
      enterDatabase,
      restartServers,
      crashFnd,
      upgradeByInstall,
      upgradeByPackage,
      upgradeWithOtherSettings,
      leakInNeighbour,
      rebootMachine,
      stopService,
    ])
  },
  storyMs,
)
