/** The containers of services outlive a crash or an upgrade of fnd, and are adopted or stopped. */
import { afterAll, beforeAll, beforeEach, expect, setDefaultTimeout, test } from 'bun:test'
import { text } from 'node:stream/consumers'
import { announceUpgrade } from '../../../src/config/upgrade.ts'
import { CgroupFreezer } from '../../../src/exec/docker/container/cgroup-freezer.ts'
import { openFilesHardMax } from '../../../src/exec/host/host.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImage } from './service-images.ts'

const waitMs = 90_000
setDefaultTimeout(3 * waitMs)

/** Notes its starts and orderly stops, and counts in its output. Its stop takes a second. */
const server = `#!/bin/sh
mkdir -p /data
trap 'sleep 1; echo stopped >> /data/history; exit' TERM
echo "started on $(hostname)" >> /data/history
start=$(grep -c started /data/history)
httpd -p 80 -h /data
while :; do count=$((count + 1)); echo "start $start, line $count."; sleep 0.2; done`
const worker = `#!/bin/sh
trap exit TERM
while sleep 0.5; do
  wget -qO- "http://$DB/history" > /dev/null && echo "reached $(date +%s)"
done`
const project = `name: shop
functions:
  db: { image: 'server:1', pull: never, volumes: [/data], tcp: [80] }
  web:
    image: server:1
    pull: never
    port: 80
    idle_timeout: 600
    commands: { worker: /worker }
    config: { DB: '\${tcp:db:80}' }
`
const started = 'started on fnd-db\n'

let daemon: Daemon
let fnd: Fnd
let work: Workspace
let dbUrl: string
const resources = new AsyncDisposableStack()

async function startDaemon(): Promise<Daemon> {
  const own = await Daemon.start({ bridge: true })
  await makeServiceImage(own.docker, 'httpd', 'server:1', ['CMD ["/server"]'], {
    '/server': server,
    '/worker': worker,
  })
  return own
}

beforeAll(async () => {
  daemon = await startDaemon()
  fnd = resources.use(await Fnd.start({ DOCKER_HOST: daemon.host }))
  // Containers outlive a node that is killed, and would keep its directory in use.
  resources.use(daemon)
  work = resources.use(new Workspace(fnd, { 'app.yaml': project }))
  await work.ok('deploy')
  dbUrl = `http://${(await work.json('fns show shop/db')).tcp[0].address}/history`
})

beforeEach(async () => {
  await history()
  expect(await work.get('/t/shop/web/history')).toStartWith('started')
  await until(
    async () => (await daemon.appContainerIds()).length === 3,
    'all containers run',
    waitMs,
  )
})

afterAll(() => resources.disposeAsync())

async function database() {
  const [found] = await daemon.docker.listContainers({ filters: { volume: ['/data'] } })
  return daemon.docker.getContainer(found?.Id ?? '')
}

function history(url = dbUrl): Promise<string> {
  const read = () => fetch(url).then(one => one.text())
  return until(() => read().catch(() => undefined), 'the database responds', waitMs)
}

async function upgrade(node: Fnd): Promise<void> {
  using _ = announceUpgrade(node.pid)
  expect(await node.stop()).toBe(0)
}

const logOf = (name: string) => work.ok(`logs shop/${name} --lines 100000`)

async function expectAllAdoptedAfter(stop: () => Promise<unknown>): Promise<void> {
  const [before, earlier] = [await daemon.appContainerIds(), await history()]
  expect(before).toHaveLength(3)
  const adoptions = async () => (await logOf('web')).match(/has kept running/g)?.length ?? 0
  const adoptedBefore = await adoptions()
  await stop()
  await Bun.sleep(1500)
  await fnd.start()
  // No request has arrived that would start the web service.
  await until(async () => (await adoptions()) === adoptedBefore + 2, 'both are adopted', waitMs)
  expect(await history()).toBe(earlier)
  const later = `reached ${Math.ceil(Date.now() / 1000) + 1}`
  const reaches = async () =>
    (await logOf('web')).match(/reached \d+/g)?.some(line => line >= later)
  await until(reaches, 'the worker reaches the private port again', waitMs)
  expect(await work.get('/t/shop/web/history')).toMatch(/^started on \S+\n$/)
  expect(await daemon.appContainerIds()).toEqual(before)
}

test('a container with state has the limits of a database', async () => {
  const stdin = 'hostname; ulimit -n; df -m /dev/shm'
  const [name, files, , shm] = (await work.ok('exec shop/db -- sh', { stdin })).split('\n')
  expect(name).toBe('fnd-db-exec')
  expect(Number(files)).toBe(Math.min(65_536, openFilesHardMax()))
  expect(shm).toMatch(/^shm +512 /)
})

test.each([
  ['a crash', () => fnd.stop('SIGKILL')],
  ['an upgrade', () => upgrade(fnd)],
])('after %s, instances and workers are adopted, and the log has no gap', async (_, stop) => {
  await expectAllAdoptedAfter(stop)
  const starts = (await history()).match(/started/g)?.length
  const line = new RegExp(`start ${starts}, line (\\d+)\\.`, 'g')
  const numbers = await until(async () => {
    const logged = [...(await logOf('db')).matchAll(line)].map(([, n]) => Number(n))
    return logged.length > 15 && logged
  })
  expect(numbers).toEqual(numbers.map((_, at) => at + 1))
})

test('a container that was frozen for a snapshot goes on, and is frozen for the next', async () => {
  const db = await database()
  await expectAllAdoptedAfter(() => fnd.stop('SIGKILL').then(() => db.pause()))
  const since = Math.floor(Date.now() / 1000)
  await work.ok('exec shop/db -- touch /data/changed')
  await work.ok('volumes snapshot shop/db')
  const filters = { container: [db.id], event: ['pause'] }
  const events = await daemon.docker.getEvents({
    since,
    until: Math.ceil(Date.now() / 1000),
    filters,
  })
  expect(await text(events)).toContain(db.id)
})

test('a container whose cgroup was frozen for a frequent snapshot goes on', async () => {
  const { Id: id, State } = await (await database()).inspect()
  const cgroup = new CgroupFreezer({ id, pid: State.Pid } as never)
  await expectAllAdoptedAfter(async () => {
    await fnd.stop('SIGKILL')
    expect(await cgroup.freeze()).toBe(true)
  })
  expect(cgroup.isThawed).toBe(true)
})

test('an adopted container stops in order, and its successor has its host name', async () => {
  await expectAllAdoptedAfter(() => upgrade(fnd))
  const earlier = await history()
  await work.ok('restart shop/db')
  expect(await history()).toBe(`${earlier}stopped\n${started}`)
})

test('a start that fails leaves the containers to the next one', async () => {
  await expectAllAdoptedAfter(async () => {
    await fnd.stop('SIGKILL')
    using taken = Bun.listen({ hostname: '127.0.0.1', port: 0, socket: { data: () => undefined } })
    const failed = await fnd.runBeside([binary, '--listen', `127.0.0.1:${taken.port}`])
    expect(failed.stderr).toContain('is in use')
  })
})

test('after a change of the settings, a container stops before its successor starts', async () => {
  const [before, earlier] = [await daemon.appContainerIds(), await history()]
  await upgrade(fnd)
  await fnd.start('env', ['FND_MAX_PIDS=77', binary])
  expect(await history()).toBe(`${earlier}stopped\n${started}`)
  const areGone = async () => !(await daemon.appContainerIds()).some(id => before.includes(id))
  await until(areGone, 'the old containers are gone', waitMs)
  // The other tests restart it with the default settings.
  await fnd.stop()
  await fnd.start()
})

test('a plain stop right after a crash stops everything in order', async () => {
  const earlier = await history()
  await fnd.stop('SIGKILL')
  await fnd.start()
  await until(async () => (await fetch(`${fnd.url}/readyz`)).ok)
  expect(await fnd.stop()).toBe(0)
  expect(await daemon.docker.listContainers({ all: true })).toEqual([])
  await fnd.start()
  expect(await history()).toBe(`${earlier}stopped\n${started}`)
})

test('a container of an earlier release gets its stop signal and its timeout', async () => {
  await work.ok('fns update shop/db --stop-timeout 30')
  const { Config, HostConfig } = await (await database()).inspect()
  const earlier = await history()
  await fnd.stop()
  const { 'fnd.io/service': _, ...Labels } = Config.Labels
  const old = await daemon.docker.createContainer({
    Image: 'server:1',
    Cmd: ['sh', '-c', 'trap "sleep 11; echo slow >> /data/history; exit" TERM; sleep 1000 & wait'],
    Labels,
    HostConfig: { Mounts: HostConfig.Mounts },
  })
  await old.start()
  await fnd.start()
  expect(await history()).toBe(`${earlier}stopped\nslow\n${started}`)
})

test('in a cluster, a container is adopted unless its service has changed meanwhile', async () => {
  await using stack = new AsyncDisposableStack()
  const own = await startDaemon()
  const envOf = (at: number) => ({ DOCKER_HOST: at === 0 ? own.host : 'none' })
  const cluster = stack.use(await LocalCluster.start(3, envOf))
  stack.use(own)
  const home = cluster.node(0)
  using other = new Workspace(cluster.node(1))
  using local = new Workspace(home)
  await local.ok('deploy --image server:1 --pull never --app a --name db --volume /data --tcp 80')
  const url = `http://${(await other.json('fns show a/db')).tcp[0].address}/history`
  expect(await history(url)).toBe(started)

  await upgrade(home)
  await home.start()
  expect(await history(url)).toBe(started)

  await home.stop('SIGKILL')
  await until(async () => (await other.run('apps create b')).code === 0, 'a leader', waitMs)
  const { id } = await other.json('fns show a/db')
  await cluster.node(1).api('POST', `/fnd/v1/fns/${id}/stop`)
  await home.start()
  await until(async () => (await own.appContainerIds()).length === 0, 'it stops', waitMs)
  await other.ok('start a/db')
  expect(await history(url)).toBe(`${started}stopped\n${started}`)

  // Another node would take over such a volume, so its container must not run without fnd.
  await other.ok('fns update a/db --volume-failover')
  await upgrade(home)
  expect(await own.appContainerIds()).toEqual([])
})
