/** Schedules that run a command, and the requests of those that do not. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { sharedFnd } from '../e2e/fnd.ts'
import { Gates } from '../e2e/gates.ts'
import { shared } from '../shared.ts'
import { until } from '../until.ts'
import type { Files } from './base-workspace.ts'
import { Workspace } from './workspace.ts'

setDefaultTimeout(180_000)

const waitMs = 60_000
const never = '0 0 1 1 *'
const fnd = sharedFnd()
/** A job runs for as long as the test holds its request here. */
const gates = shared(new Gates())

const server = (handler: string) =>
  `require('http').createServer((req, res) => { ${handler} }).listen(process.env.PORT)`

function shop(app: string, fields = '', more: Files = {}, node = fnd) {
  const work = new Workspace(node, {
    'server.js': server(`res.end('v1')`),
    'job.js': `const { FN_CALL_ID, FND_SCHEDULE, WORD } = process.env
      process.on('SIGTERM', () => process.exit(0))
      console.log('job', FND_SCHEDULE, WORD)
      fetch('${gates.url}' + FN_CALL_ID).then(one => one.text()).then(code => process.exit(+code))`,
    'app.yaml': `name: ${app}
config: { WORD: tea }
services:
  web:
    code: .
    start: node server.js
    schedules:
      digest: { cron: '${never}', command: node job.js }
    ${fields}`,
    ...more,
  })
  const path = `${app}/web`
  const stateOf = (id: string) => node.api('GET', `/fnd/v1/calls/${id}`)
  const enqueue = async (): Promise<string> => (await work.json(`schedules run ${path}`)).call_id
  return Object.assign(work, {
    path,
    enqueue,
    async begin() {
      const id = await enqueue()
      const open = await gates.reached(id)
      return { id, exit: (code: number) => open(String(code)) }
    },
    ended: (id: string) =>
      until(
        async () => {
          const call = await stateOf(id)
          return ['done', 'failed', 'cancelled'].includes(call.state) && call
        },
        'the call has ended',
        waitMs,
      ),
  })
}

test('a failure is final, logged under its call, and reported until a success', async () => {
  using work = shop('failing')
  expect(await work.ok('deploy')).toContain('runs node job.js')
  const first = await work.begin()
  first.exit(3)
  expect(await work.ended(first.id)).toMatchObject({
    state: 'failed',
    attempts: [{ error: 'The command ended with exit code 3' }],
  })
  // The failed runs of other tests are in the status too.
  const warning = /the last run of schedule digest of failing\/web has failed.*/s
  const [status = ''] = warning.exec(await work.ok('status')) ?? []
  expect(status).toMatch(warning)
  const [, logs = '', again = ''] = /fnd (logs \w+);.*fnd (schedules run .+)/.exec(status) ?? []
  expect(await work.ok(logs)).toMatch(/job digest tea\n.*the command ended with exit code 3/s)

  await work.ok(`schedules add ${work.path} @yearly --name digest --command true`)
  expect((await work.ended((await work.json(again)).call_id)).state).toBe('done')
  expect(await work.ok('status')).not.toContain('of failing/web')
})

test('a timeout and a cancellation stop the command', async () => {
  using work = shop('stopped')
  await work.ok('deploy')
  const { id } = await work.begin()
  await work.ok(`calls cancel ${id} --yes`)
  const says = (text: string) => async () => (await work.ok(`logs ${work.path}`)).includes(text)
  await until(says('stopping the command: the call was cancelled'), 'it is stopped', waitMs)

  await work.ok(`fns update ${work.path} --async-timeout 2s`)
  expect((await work.ended(await work.enqueue())).attempts).toMatchObject([
    { error: 'The command ran for more than 2 seconds; raise --async-timeout' },
  ])
})

test('a run waits for its background processes, within its timeout', async () => {
  const detach = (line: string): string =>
    `require('child_process').spawn('sh', ['-c', '${line}'], { detached: true, stdio: 'inherit' }).unref()`
  using work = shop('background', '', { 'job.js': detach('sleep 0.8; echo sent; sleep 0$MORE') })
  await work.ok('deploy')
  const id = await work.enqueue()
  expect((await work.ended(id)).state).toBe('done')
  expect(await work.ok(`logs ${id}`)).toContain('sent')

  await work.ok(`fns update ${work.path} --async-timeout 1s --stop-timeout 1s --config MORE=600`)
  expect((await work.ended(await work.enqueue())).state).toBe('failed')
})

test('a stopped command that exits with 0 is not done, and runs again', async () => {
  using work = shop('graceful', 'volumes: [data]')
  await work.ok('deploy')
  const snapshot = await work.json(`volumes snapshot ${work.path}`)
  const { id } = await work.begin()
  await work.ok(`volumes restore ${work.path} ${snapshot.number} --yes`)
  ;(await gates.reached(id, 2))('0')
  expect((await work.ended(id)).attempts).toMatchObject([
    { error: expect.stringContaining('its volume is being restored') },
    { status: 200 },
  ])
})

test('a deploy leaves the run alone', async () => {
  using work = shop('deployed')
  await work.ok('deploy')
  const run = await work.begin()
  work.write({ 'server.js': server(`res.end('v2')`) })
  await work.ok('deploy')
  expect(await work.get('/t/deployed/web/')).toBe('v2')
  run.exit(0)
  expect(await work.ended(run.id)).toMatchObject({ state: 'done', attempts: [{ status: 200 }] })
})

test.each([
  ['stateless', ''],
  ['stateful', 'volumes: [data]'],
])('after a failed rollout, a %s service runs the old version of the job', async (app, fields) => {
  using work = shop(app, fields, { 'job.js': `console.log('old job')` })
  await work.ok('deploy')
  work.write({ 'server.js': 'process.exit(3)', 'job.js': `console.log('new job')` })
  expect(await work.fails('deploy --no-check')).toContain('keeps running as before')
  const id = await work.enqueue()
  expect((await work.ended(id)).state).toBe('done')
  expect(await work.ok(`logs ${id}`)).toContain('old job')
})

test.each([
  ['rollout', {}],
  ['release', { Procfile: 'release: true\n' }],
])('a %s that needs the volume waits for the run, while the site serves', async (app, files) => {
  using work = shop(app, 'volumes: [data]', files)
  await work.ok('deploy')
  const run = await work.begin()
  work.write({ 'server.js': server(`res.end('v2')`) })
  const deploy = work.start('deploy')
  await deploy.prints(`to stop the command: fnd calls cancel ${run.id}`)
  expect(await work.get(`/t/${app}/web/`)).toBe('v1')
  run.exit(0)
  expect(await deploy.ended).toStartWith('0 ')
  expect(await work.get(`/t/${app}/web/`)).toBe('v2')
  expect(await work.ended(run.id)).toMatchObject({ state: 'done', attempts: [{ status: 200 }] })
})

test('a move waits for a run, which begins again after a forced move or a lost node', async () => {
  await using cluster = await LocalCluster.start(3)
  using moved = shop('moved', 'volumes: [data]', {}, cluster.node(0))
  await moved.ok('deploy')
  const awaited = await moved.begin()
  const { items: nodes } = await cluster.node(0).api('GET', '/fnd/v1/nodes')
  const { items: volumes } = await cluster.node(0).api('GET', '/fnd/v1/volumes')
  const other = nodes.find((one: { id: number }) => one.id !== volumes[0].node)
  const move = moved.start(`volumes move moved/web ${other.id}`)
  await move.prints(`for the scheduled command of moved/web (call ${awaited.id})`)
  const status = async () => (await moved.run('status')).stdout
  await until(async () => (await status()).includes('move-waiting'), 'status shows it', waitMs)
  awaited.exit(0)
  expect(await move.ended).toStartWith('0 ')
  expect((await moved.ended(awaited.id)).attempts).toMatchObject([{ status: 200 }])

  const first = await moved.begin()
  const late = await fetch(`${cluster.node(0).url}/fnd/v1/nodes/${other.id}/drain`, {
    method: 'POST',
    headers: { authorization: `Bearer ${cluster.node(0).token}`, 'fnd-waited-ms': '900000' },
  })
  expect([late.status, await late.text()]).toEqual([409, expect.stringContaining('pass --force')])
  expect((await moved.run(`nodes drain ${other.id} --force`)).stderr).toContain('may have cut off')
  await moved.ok(`nodes undrain ${other.id}`)
  ;(await gates.reached(first.id, 2))('0')
  expect(await moved.ended(first.id)).toMatchObject({
    state: 'done',
    attempts: [{ error: expect.stringContaining('its volume is moving') }, { status: 200 }],
  })

  using lost = shop('lost', '', {}, cluster.node(0))
  await lost.ok('deploy')
  // The test talks to the first node, so the run must begin on one that can be killed.
  const drained = [nodes[0].id, nodes[1].id]
  for (const id of drained) await lost.ok(`nodes drain ${id}`)
  const { id } = await lost.begin()
  for (const id of drained) await lost.ok(`nodes undrain ${id}`)
  await cluster.waitUntilConverged()
  await cluster.node(2).stop('SIGKILL')
  ;(await gates.reached(id, 2))('0')
  expect((await lost.ended(id)).state).toBe('done')
})

test("app.json's cron runs once for a directory, however many services it has", async () => {
  const cron = [{ schedule: never, command: 'sweep', concurrency_policy: 'forbid' }]
  const service = '{ code: ., start: node server.js, processes: { sweep: 0 } }'
  using work = shop('dokku', '', {
    Procfile: 'sweep: node job.js\n',
    'app.json': JSON.stringify({ cron }),
    'app.yaml': `name: dokku\nservices:\n  web: ${service}\n  admin: ${service}\n`,
  })
  await work.ok('deploy')
  expect(await work.json('schedules list dokku/admin')).toEqual([])
  expect(await work.json('schedules list dokku/web')).toMatchObject([
    { command: 'node job.js', overlap: 'skip', platform: 'dokku' },
  ])
  const run = await work.begin()
  run.exit(0)
  expect((await work.ended(run.id)).state).toBe('done')
})

test('a static site gets no scheduled command', async () => {
  using work = new Workspace(fnd, { 'index.html': 'hello' })
  await work.ok('deploy . --app site --name www')
  const { code, stderr } = await work.run('schedules add site/www @daily --command true')
  expect(stderr).toContain('www is a static site, so its schedule 1 cannot run a command')
  expect(code).not.toBe(0)
})

test("a request has a visitor's host, and a redirect fails it with a hint that works", async () => {
  const yaml = (headers: string) => `name: secure
services:
  web:
    code: .
    start: node server.js
    host: shop.example
    schedules: { task: { cron: '${never}', ${headers} } }`
  using work = shop('secure', '', {
    'app.yaml': yaml(''),
    'server.js': server(`const { host, 'x-forwarded-proto': scheme } = req.headers
      if (scheme === 'https') return res.end(host)
      res.writeHead(301, { location: 'https://' + host + req.url + '?key=secret' }).end()`),
  })
  await work.ok('deploy')
  const error =
    'The function redirected the schedule with status 301 to https://shop.example/. ' +
    'If the app insists on HTTPS, give the schedule the header "X-Forwarded-Proto: https"'
  expect(await work.ended(await work.enqueue())).toMatchObject({
    state: 'failed',
    attempts: [{ status: 301, error }],
  })
  work.write({ 'app.yaml': yaml('headers: { X-Forwarded-Proto: https }') })
  await work.ok('deploy')
  expect((await work.ended(await work.enqueue())).state).toBe('done')
  expect(await work.ok('status')).not.toContain('of secure/web')
})
