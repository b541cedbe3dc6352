/** What a start waits for, what it says meanwhile, and that no wait blocks the awaited service. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { join } from 'node:path'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { prepareDockerCluster } from '../docker/cluster.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { sharedDockerNode } from '../docker/shared.ts'

const waitMs = 120_000
setDefaultTimeout(4 * waitMs)

const { daemon, fnd } = await sharedDockerNode(docker =>
  makeServiceImage(docker, 'httpd', 'box:1', ['CMD ["/serve"]', 'EXPOSE 80 9000'], {
    '/serve': '#!/bin/sh\necho "page $ROUND" > /www/index.html\nexec httpd -f -p 80 -h /www',
  }),
)

function open(name: string, work = new Workspace(fnd)) {
  return {
    work,
    page: () => work.get(`/t/${name}/web/`),
    /** Returns the exit code and the messages. Each round changes all services. */
    async deploy(services: Record<string, object>, round = 1): Promise<string> {
      const common = {
        image: 'box:1',
        pull_policy: 'never',
        stop_grace_period: '1s',
        mem_limit: '64m',
        environment: { ROUND: round },
      }
      const all = Object.entries(services).map(([key, own]) => [key, { ...common, ...own }])
      const file = { name, services: Object.fromEntries(all), volumes: { rows: {} } }
      await Bun.write(join(work.dir, 'compose.yaml'), JSON.stringify(file))
      const { code, stdout, stderr } = await work.run('deploy compose.yaml')
      return `${code} ${stderr}${stdout}`
    },
    async [Symbol.asyncDispose]() {
      await work.run(`stop ${name} --yes`)
      work[Symbol.dispose]()
    },
  }
}

const shell = (line: string) => ({ command: ['sh', '-c', line] })
const volumes = ['rows:/rows']
const healthy = { db: { condition: 'service_healthy' } }
const completed = { condition: 'service_completed_successfully' }
/** Each of its containers is healthy only after a client has connected. */
const db = {
  command: 'nc -ll -p 7000 -e touch /tmp/set-up',
  healthcheck: { test: 'cat /tmp/set-up' },
}

test.concurrent.each([
  ['with', volumes],
  ['without', []],
])('a job sets up each version of a database %s a volume', async (name, mounts) => {
  await using stack = open(name)
  const services = {
    db: { ...db, volumes: mounts },
    migrate: { command: 'true', depends_on: healthy },
    setup: { command: 'nc db 7000', restart: 'no', depends_on: ['db'] },
    web: { ports: [80], depends_on: { migrate: completed } },
  }
  for (const round of [1, 2]) {
    const output = await stack.deploy(services, round)
    expect(output).toMatch(/^0 .*db: waiting for its health command.*ports: 7000.*\/tmp\/set-up/s)
    expect(output.match(/(?<=^running )\w+/gm)).toEqual(['setup', 'migrate'])
    expect(await stack.page()).toBe(`page ${round}\n`)
  }
})

test.concurrent('a setup service that finishes runs once in each deploy', async () => {
  await using stack = open('ends')
  const setup = { ...shell('nc db 7000 && echo was set up'), depends_on: ['db'], environment: {} }
  const services = { db, setup, web: { ports: [80], depends_on: healthy } }
  for (const round of [1, 2]) {
    expect(await stack.deploy(services, round)).toStartWith('0 ')
    expect((await stack.work.ok('logs ends/setup')).match(/was set up/g)).toHaveLength(round)
  }
  await stack.work.ok('stop ends --yes')
  await stack.work.ok('start ends')
})

test.concurrent('a derived order gives way to a job for which the database waits', async () => {
  await using stack = open('derived')
  const waiting = shell('until test -e /rows/$$ROUND; do sleep 1; done; exec /serve')
  const services = {
    prepare: { ...shell('touch /rows/$$ROUND'), restart: 'no', volumes },
    db: { ...db, ...waiting, volumes, healthcheck: { test: 'wget -qO- 127.0.0.1' } },
  }
  for (const round of [1, 2]) expect(await stack.deploy(services, round)).toStartWith('0 ')
})

test.concurrent('a job gets a service of a later step that shares its volume', async () => {
  await using stack = open('later')
  const output = await stack.deploy({
    docs: { ports: [80], volumes },
    fetch: { ...shell('until wget -qO- docs:80 2>/dev/null; do sleep 1; done'), volumes },
    web: { ports: [80], depends_on: { fetch: completed } },
  })
  expect(output).toStartWith('0 ')
})

test.concurrent('a job gets a later job for which it waits', async () => {
  await using stack = open('jobs')
  const output = await stack.deploy({
    first: { ...shell('until test -e /rows/key; do sleep 1; done'), volumes },
    second: { ...shell('touch /rows/key; echo made'), restart: 'no', volumes },
    web: { ports: [80], depends_on: { first: completed } },
  })
  expect(output).toMatch(/^0 .*because first may be waiting for it.*second: made/s)
  expect(output.match(/(?<=^running )\w+/gm)).toEqual(['first', 'second'])
})

test.concurrent('a job that fails beside a slow one runs again after it', async () => {
  await using stack = open('again')
  const job = (line: string) => ({ ...shell(line), restart: 'no', volumes })
  const output = await stack.deploy({
    migrate: job('until test -e /rows/tried; do sleep 1; done; touch /rows/table'),
    seed: job('test -e /rows/table || { touch /rows/tried; exit 1; }'),
  })
  expect(output).toMatch(/^0 .*seed failed.*runs again after migrate/s)
  expect(output.match(/(?<=^running )\w+/gm)).toEqual(['migrate', 'seed', 'seed'])
})

test.concurrent('a job runs the version that its deploy has stored', async () => {
  await using stack = open('own')
  for (const round of [1, 2])
    await stack.deploy({ job: { ...shell('echo is $$ROUND'), restart: 'no' } }, round)
  await stack.work.ok('rollback own/job')
  // Without traffic, the deployed version does not become the current one.
  expect((await stack.work.run('deploy compose.yaml --no-traffic')).stderr).toContain('  is 2')
})

test('a service sets up its database in deploys, at fnd start and after a reboot', async () => {
  await using stack = open('plain')
  const services = {
    db,
    setup: { ...shell('nc db 7000; exec sleep 9999'), depends_on: ['db'] },
    web: { ports: [80], depends_on: healthy },
  }
  for (const round of [1, 2]) expect(await stack.deploy(services, round)).toStartWith('0 ')
  await stack.work.ok('stop plain --yes')
  await stack.work.ok('start plain')
  await fnd.stop()
  await fnd.start()
  await until(async () => (await stack.page()) === 'page 2\n', 'the site is back', waitMs)
  expect(await stack.work.ok('logs plain/db')).not.toContain('did not pass')
})

test.concurrent('a broken server gets no traffic, and replaces nothing that works', async () => {
  await using stack = open('broken')
  const auth = { healthcheck: { test: 'test $$ROUND = 1' }, 'x-fnd': { start_timeout: 30 } }
  const asks = shell('/serve & while sleep 1; do wget -qO- auth:80; done')
  const api = { ...asks, depends_on: ['auth'], environment: {} }
  const services = { auth, api, web: { ports: [80], depends_on: ['auth'] } }
  expect(await stack.deploy(services)).toStartWith('0 ')
  expect(await stack.deploy(services, 2)).toStartWith('1 ')
  expect(await stack.page()).toBe('page 1\n')
  const seen = (await stack.work.ok('logs broken/api')).match(/page \d/g)
  expect([...new Set(seen)]).toEqual(['page 1'])
  const exits = { ...services, api: { ...api, command: 'true' } }
  expect(await stack.deploy(exits)).toMatch(/^1 .*exit code 0/s)
})

test.concurrent('a check that cannot be executed fails, and the old version returns', async () => {
  await using stack = open('checks')
  const web = { ports: [80], volumes }
  const broken = { ...web, healthcheck: { test: ['CMD', 'curl'] } }
  expect(await stack.deploy({ web: broken })).toContain('set x-fnd.health_command: []')
  const unchecked = { ...broken, 'x-fnd': { health_command: [] } }
  expect(await stack.deploy({ web: unchecked })).toStartWith('0 ')
  for (const check of [['CMD', 'curl'], 'curl localhost >/dev/null 2>&1 || exit 1']) {
    const output = await stack.deploy({ web: { ...web, healthcheck: { test: check } } }, 2)
    expect(output).toMatch(/^1 .*cannot be executed: curl is missing/s)
    expect(await stack.page()).toBe('page 1\n')
  }
  const installs = shell('(sleep 8; ln -s /bin/true /tmp/true) & exec /serve')
  const late = { ...web, ...installs, healthcheck: { test: ['CMD', '/tmp/true'] } }
  expect(await stack.deploy({ web: late })).toStartWith('0 ')
})

test.concurrent.each([
  ['swapped', '80:8080', 'write "8080:80"'],
  ['moved', '5050:8080', 'set x-fnd.port: 80'],
])('a start names the open port if that is %s', async (name, ports, advice) => {
  await using stack = open(name)
  const deploying = stack.deploy({ web: { ports: [ports], 'x-fnd': { start_timeout: 25 } } })
  const reason = 'waiting for port 8080 to open; open ports: 80'
  const isShown = async () =>
    JSON.stringify(await fnd.api('GET', '/fnd/v1/services')).includes(reason)
  await until(isShown, 'the state has the reason', waitMs)
  expect(await deploying).toContain(`${name}/web: ${reason}\n`)
  expect(await deploying).toContain(advice)
  expect(await stack.work.ok(`logs ${name}`)).toContain(reason)
})

test.concurrent('a deploy says which of the exposed ports it took', async () => {
  await using stack = open('image')
  const { stderr } = await stack.work.run(
    'deploy --image box:1 --pull never --app image --name web',
  )
  expect(stderr).toContain('on port 80, and not on 9000; choose another with --port')
})

test('the client that sets a database up may run on another node', async () => {
  await using nodes = new AsyncDisposableStack()
  const other = nodes.use(await Daemon.start({ bridge: true }))
  const cluster = await prepareDockerCluster(nodes, [daemon, other], { FND_ELECTION_TIMEOUT: '5s' })
  await makeServiceImage(other.docker, 'httpd', 'box:1')
  using first = new Workspace(cluster.node(0))
  const unchecked = { db: { command: db.command, volumes } }
  expect(await open('apart', first).deploy(unchecked)).toStartWith('0 ')
  for (const node of cluster.nodes.slice(1)) await node.start()
  await cluster.waitUntilHealthy()
  // The volume keeps the database on the first node, and a job runs where the deploy arrives.
  await using stack = open('apart', new Workspace(cluster.node(1)))
  const setup = { ...shell('nc db 7000 && test ! -e /serve'), restart: 'no', depends_on: ['db'] }
  const output = await stack.deploy({ db: { ...db, volumes }, setup })
  expect(output).toMatch(/^0 .*db: waiting for its health command.*running setup/s)
})
