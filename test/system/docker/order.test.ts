/** When services with `any_port` are ready, and in which order they start and stop. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { join } from 'node:path'
import { sharedWorkspace } from '../../deploy/workspace.ts'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { makeServiceImage } from './service-images.ts'
import { sharedDockerNode } from './shared.ts'

const waitMs = 90_000
setDefaultTimeout(4 * waitMs)

/** Prints its events. It listens after $DELAY, and is healthy after $WARM_UP more. */
const server = `#!/bin/sh
trap 'sleep \${LINGER:-0}; echo "event $FN_FN_NAME stopped"; exit' TERM
echo "event $FN_FN_NAME started"
sleep \${DELAY:-0}
echo "page $VERSION" > /www/index.html
httpd -p 80 -h /www
sleep \${WARM_UP:-0}
echo "event $FN_FN_NAME ready"
touch /tmp/ready
sleep 9999 & wait`
const healthy = { health_command: ['cat', '/tmp/ready'], health_interval: 1 }

const { daemon, fnd } = await sharedDockerNode(docker =>
  makeServiceImage(docker, 'httpd', 'server:1', ['CMD ["/server"]', 'EXPOSE 80'], {
    '/server': server,
  }),
)
const work = sharedWorkspace(fnd)

/** Returns the exit code and the messages. */
async function deploy(name: string, services: Record<string, object>): Promise<string> {
  const common = { image: 'server:1', pull: 'never', any_port: true, memory: 64 }
  const all = Object.entries(services).map(([key, own]) => [key, { ...common, ...own }])
  const project = { name, services: Object.fromEntries(all) }
  await Bun.write(join(work.dir, 'app.yaml'), JSON.stringify(project))
  const { code, stdout, stderr } = await work.run('deploy')
  return `${code} ${stderr}${stdout}`
}

function stoppedAfterwards(app: string): AsyncDisposable {
  return { [Symbol.asyncDispose]: async () => void (await work.run(`stop ${app} --yes`)) }
}

async function events(app: string): Promise<string[]> {
  return (await work.ok(`logs ${app} -n 1000`)).match(/(?<=event )\w+ \w+/g) ?? []
}

async function invoke(path: string): Promise<string> {
  return work.invoke(`/invoke/${(await work.json(`fns show ${path}`)).id}`)
}

test('a schedule waits for its background processes, which get its stop signal', async () => {
  await using _ = stoppedAfterwards('due')
  const run = async (command: string): Promise<string> => {
    const schedules = { job: { cron: '0 0 1 1 *', command } }
    expect(await deploy('due', { web: { port: 80, schedules } })).toStartWith('0 ')
    return (await work.json('schedules run due/web')).call_id
  }
  const prints = (call: string, text: string): Promise<boolean> =>
    until(async () => (await work.run(`logs ${call}`)).stdout.includes(text), text, waitMs)
  const first = await run(`sh -c '(sleep 1; echo sent $((1 + 1))) &'`)
  await work.ok(`calls result ${first}`)
  await prints(first, 'sent 2')
  const second = await run(`(trap 'echo left $((1 + 2)); exit' TERM; sleep 600 & wait) &`)
  await prints(second, 'waiting for the background processes')
  await work.ok(`calls cancel ${second} --yes`)
  await prints(second, 'left 3')
})

test('only a port that speaks HTTP gets visitors', async () => {
  await using _ = stoppedAfterwards('kinds')
  const services = {
    site: { port: 80 },
    search: {},
    worker: { start: 'sleep 9999' },
    store: { port: 7000, host: 'store.example', start: 'nc -ll -p 7000 -e echo hello' },
    both: { any_port: false, port: 80, tcp: [80] },
    cache: { any_port: false, port: 7000, tcp: [7000], start: 'nc -ll -p 7000 -e echo hello' },
  }
  const output = await deploy('kinds', services)
  expect(output).toMatch(/^0 .*store stays private, because its port 7000 does not speak HTTP/s)
  expect(output).toContain('does not speak HTTP; it may become public once it does')
  expect(output).toContain('both stays private')
  expect(output).toMatch(/store +v1 +no URL/)
  expect(await work.get('/t/kinds/site/')).toStartWith('page')
  for (const name of ['search', 'worker', 'store', 'both']) {
    expect(await work.get(`/t/kinds/${name}/`)).toBe('404')
    expect(await invoke(`kinds/${name}`)).toBe('404')
  }
  const opened = { search: { port: 80 }, both: { ...services.both, host: 'both.example' } }
  const cache = { ...services.cache, host: 'cache.example' }
  expect(await deploy('kinds', { ...services, ...opened, cache })).toStartWith('0 ')
  expect(await invoke('kinds/cache')).toBe('404')
  expect(await work.get('/t/kinds/search/')).toStartWith('page')
  expect(await work.get('/', { headers: { host: 'both.example' } })).toStartWith('page')
})

test('a port that got its visitors later must speak HTTP in the next version', async () => {
  await using _ = stoppedAfterwards('later')
  const both = { any_port: false, port: 80, tcp: [80], start_timeout: 10, stop_timeout: 1 }
  const host = 'later.example'
  expect(await deploy('later', { both })).toStartWith('0 ')
  expect(await deploy('later', { both: { ...both, host } })).toStartWith('0 ')
  const broken = { ...both, host, start: 'nc -ll -p 80 -e echo hello' }
  expect(await deploy('later', { both: broken })).toStartWith('1 ')
  await until(
    async () => (await work.get('/', { headers: { host } })).startsWith('page'),
    'the former version serves',
    waitMs,
  )
})

test('a site that was slow at its start, and got a host later, is protected too', async () => {
  await using _ = stoppedAfterwards('slow')
  const start = 'timeout 6 nc -ll -p 80 -e sleep 5; sleep 6; exec /server'
  const both = { any_port: false, port: 80, tcp: [80], start, start_timeout: 10, stop_timeout: 1 }
  expect(await deploy('slow', { both })).toStartWith('0 ')
  const hasResponded = async () => (await work.ok('logs slow')).includes('port 80 now speaks HTTP')
  await until(hasResponded, 'a later probe gets a response', waitMs)
  const addressed = { ...both, host: 'slow.example' }
  const output = await deploy('slow', { both: addressed })
  expect(output).toMatch(/^0 .*slow\.example/s)
  expect(output).not.toContain('stays private')
  const broken = { ...addressed, start: 'nc -ll -p 80 -e echo hello' }
  expect(await deploy('slow', { both: broken })).toMatch(/^1 .*keeps running as before/s)
})

test('a site that began to respond after the last probe is protected too', async () => {
  await using _ = stoppedAfterwards('between')
  // The first periodic probe gets no response, and waits a minute for one.
  const start = 'timeout 10 nc -ll -p 80 -e sleep 99; exec /server'
  const both = { any_port: false, port: 80, tcp: [80], start, start_timeout: 10, stop_timeout: 1 }
  expect(await deploy('between', { both })).toStartWith('0 ')
  await until(async () => (await events('between')).includes('both ready'), 'it is ready', waitMs)
  const host = 'between.example'
  const broken = { ...both, host, start: 'nc -ll -p 80 -e echo hello' }
  expect(await deploy('between', { both: broken })).toMatch(/^1 .*keeps running as before/s)
  expect(await work.get('/', { headers: { host } })).toStartWith('page')
})

test('the failed deploy of a private service names the rollback', async () => {
  await using _ = stoppedAfterwards('private')
  const store = { port: 7000, start: 'nc -ll -p 7000 -e echo hello', stop_timeout: 1 }
  const broken = { ...store, start: 'false' }
  const first = await deploy('private', { store: broken })
  expect(first).toStartWith('1 ')
  expect(first).not.toContain('keeps running')
  expect(await deploy('private', { store })).toStartWith('0 ')
  const command = 'rollback private/store v2'
  const output = await deploy('private', { store: broken })
  expect(output).toMatch(/^1 .*private\/store keeps running as before/s)
  expect(output).toContain(`to return to the version that runs: fnd ${command}`)
  await work.ok(command)
  expect((await work.run('status')).stdout).not.toContain('private/store')
})

test('a silent port that got a host later need not speak HTTP in the next version', async () => {
  await using _ = stoppedAfterwards('silent')
  const start = 'nc -ll -p 7000 -e sleep 99'
  const timeouts = { start_timeout: 6, stop_timeout: 1 }
  const store = { any_port: false, port: 7000, tcp: [7000], start, ...timeouts }
  const addressed = { ...store, host: 'silent.example' }
  expect(await deploy('silent', { store })).toStartWith('0 ')
  expect(await deploy('silent', { store: addressed })).toStartWith('0 ')
  const next = { ...addressed, config: { VERSION: '2' } }
  expect(await deploy('silent', { store: next })).toMatch(/^0 .*store stays private/s)
})

test('a start does not wait for HTTP on a published port, but finds a busy site', async () => {
  await using _ = stoppedAfterwards('published')
  const serviceOf = async (start: string) => {
    const publish = [`127.0.0.1:${await freePort()}:7000`]
    return { port: 7000, publish, start, stop_timeout: 1 }
  }
  // Both ports respond in HTTP later on, so only a start that waits for them can find that out.
  const respond = 'until [ -f /tmp/up ]; do sleep 1; done; exec httpd -i -h /www'
  const lateAfter = (wait: string) =>
    serviceOf(`sh -c '(${wait}; touch /tmp/up) & nc -ll -p 7000 -e sh -c "${respond}"'`)
  const idle = await lateAfter('sleep 45')
  const busy = await lateAfter('timeout 6 sh -c "while :; do :; done"')
  const output = await deploy('published', { idle, busy })
  expect(output).toMatch(/^0 .*idle is open only at its published ports/s)
  expect(output).not.toContain('busy is open only')
})

test('a start that ends, or a new version that does not listen, fails the deploy', async () => {
  await using _ = stoppedAfterwards('ends')
  expect(await deploy('ends', { api: { start: 'true' } })).toMatch(/^1 .*run_once/s)
  expect(await deploy('ends', { api: { config: { DELAY: '7' } } })).toStartWith('0 ')
  expect(await events('ends')).toContain('api ready')
  const late = { config: { DELAY: '999' }, start_timeout: 12, stop_timeout: 1 }
  expect(await deploy('ends', { api: late })).toMatch(/^1 .*did not listen on port 80/s)
  const log = (await work.run('logs ends/api')).stdout
  expect(log).toContain('waiting for port 80, on which the instance before it listened')
})

test('a stack settles although a service exits until its sibling is up', async () => {
  await using _ = stoppedAfterwards('settles')
  const output = await deploy('settles', {
    db: { tcp: [80], config: { DELAY: '5' } },
    api: { port: 80, start: 'timeout 1 wget -qO- db:80 && exec /server' },
    front: { port: 80, depends_on: ['api'] },
  })
  expect(output).toStartWith('0 ')
  expect(await work.get('/t/settles/front/')).toStartWith('page')
  expect((await events('settles')).filter(one => one.endsWith('started'))).toEqual(
    ['db', 'api', 'front'].map(name => `${name} started`),
  )
})

test('the declared order holds in a deploy, at a reboot, and for stop and start', async () => {
  await using _ = stoppedAfterwards('shop')
  const shared = { named_volumes: ['assets:/www/assets'] }
  const working = 'wget -qO /www/assets/copy db:80 && echo event migrate ran'
  const stack = (version: string, migration = working) => ({
    web: {
      ...shared,
      port: 80,
      depends_on: ['migrate'],
      config: { VERSION: version, LINGER: '1' },
    },
    migrate: { ...shared, run_once: true, depends_on: ['db'], args: ['sh', '-c', migration] },
    db: { ...healthy, tcp: [80], config: { WARM_UP: '2' } },
  })
  let seen = 0
  const expectEvents = async (...expected: string[]): Promise<void> => {
    const hasAll = async () => (await events('shop')).length >= seen + expected.length
    await until(hasAll, expected.join(), waitMs)
    expect((await events('shop')).slice(seen)).toEqual(expected)
    seen += expected.length
  }
  const starts = ['db started', 'db ready', 'web started', 'web ready']
  expect(await deploy('shop', stack('one'))).toStartWith('0 ')
  await expectEvents(...starts.toSpliced(2, 0, 'migrate ran'))
  expect(await deploy('shop', stack('one'))).toMatch(/^0 .*no changes/s)
  await expectEvents('migrate ran')
  expect(await work.get('/t/shop/web/assets/copy')).toStartWith('page')
  const failed = await deploy('shop', stack('two', 'echo no table; exit 3'))
  expect(failed).toMatch(/^1 .*no table.*migrate failed: exit code 3/s)
  expect(await work.get('/t/shop/web/')).toBe('page one\n')
  expect((await work.run('status')).stdout).not.toContain('migrate')
  await work.ok('stop shop --yes')
  await work.ok('start shop')
  await expectEvents('web stopped', 'db stopped', ...starts)
  await fnd.stop()
  await fnd.start()
  await expectEvents('web stopped', 'db stopped', ...starts)
  await work.ok('backup saved.fnd')
  await work.ok('restore saved.fnd --app shop --yes')
  await expectEvents('web stopped', 'db stopped', ...starts)

  expect((await work.run('fns update shop/db --depends-on web')).stderr).toContain(
    'db -> web -> migrate -> db',
  )
  expect((await work.run('fns update shop/web --depends-on bd')).stderr).toContain(
    'web depends on bd, but',
  )
})

test('a health command goes on through a freeze, a stall and an adoption', async () => {
  await using _ = stoppedAfterwards('checked')
  expect(
    await deploy('checked', { db: { ...healthy, health_retries: 1, volumes: ['/kept'] } }),
  ).toStartWith('0 ')
  const [found] = await daemon.containersOf((await work.json('fns show checked/db')).id)
  const container = daemon.docker.getContainer(found?.Id ?? '')
  // A freeze is short, so it takes many until one meets the start of a check.
  for (let count = 0; count < 60; count++)
    await fnd.api('POST', '/fnd/v1/volumes/checked/db/snapshots')
  daemon.freeze()
  const isNoticed = () => fnd.logText().includes('the Docker daemon is down')
  await until(isNoticed, 'the stall is noticed', waitMs).finally(() => daemon.thaw())
  await fnd.stop('SIGKILL')
  await fnd.start()
  await until(async () => /\bup\b/.test(await work.ok('fns list checked')), 'it is up', waitMs)
  expect(await events('checked')).toEqual(['db started', 'db ready'])
  await (await container.exec({ Cmd: ['rm', '/tmp/ready'] })).start({ Detach: true })
  await until(async () => (await events('checked')).length === 5, 'it is replaced', waitMs)
  expect(await work.ok('logs checked')).toMatch(/health command printed: .*\/tmp\/ready/)
})

test('a closed port is reported, and its container keeps running', async () => {
  await using _ = stoppedAfterwards('closed')
  const waitFor = (name: string): string => `until [ -e /tmp/${name} ]; do sleep 0.2; done`
  const serve = 'httpd -f -p 80 -h /www'
  const start = `${serve} & ${waitFor('close')}; kill $!; ${waitFor('open')}; ${serve}`
  expect(await deploy('closed', { web: { port: 80, start } })).toStartWith('0 ')
  const [found] = await daemon.containersOf((await work.json('fns show closed/web')).id)
  const container = daemon.docker.getContainer(found?.Id ?? '')
  const create = async (name: string): Promise<unknown> =>
    (await container.exec({ Cmd: ['touch', `/tmp/${name}`] })).start({ Detach: true })
  const isReported = async (): Promise<boolean> => {
    await (await fetch(`${fnd.url}/t/closed/web/`)).text()
    return (await work.run('status')).stdout.includes('it runs, but GET / got no response')
  }
  await create('close')
  await until(isReported, 'the closed port is reported', waitMs)
  await create('open')
  await until(async () => !(await isReported()), 'the report ends', waitMs)
  expect(await work.ok('logs closed')).toMatch(/keeps running.*responds again/s)
  expect((await container.inspect()).State.Running).toBe(true)
})

test("an image's HEALTHCHECK counts, unless it is off or for another program", async () => {
  await using _ = stoppedAfterwards('own')
  const Healthcheck = { Test: ['CMD-SHELL', 'echo not yet; exit 7'] }
  const container = await daemon.docker.createContainer({ Image: 'server:1', Healthcheck })
  await container.commit({ repo: 'checked:1' })
  await container.remove()
  const api = { image: 'checked:1', start_timeout: 6 }
  expect(await deploy('own', { api })).toMatch(/^1 .*HEALTHCHECK.*exit code 7.*not yet/s)
  const worker = { ...api, start: 'sleep 9999' }
  expect(await deploy('own', { api: { ...api, health_command: [] }, worker })).toStartWith('0 ')
})
