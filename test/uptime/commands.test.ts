/** What the commands say of services that die, are repaired, stopped and started. */
import { afterAll, expect, test } from 'bun:test'
import { headlineOf, stateOf } from '../../src/console/lib/problems.ts'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Database } from './shop.ts'

const fnd = await Fnd.start()
const database = new Database()
const work = new Workspace(fnd)
afterAll(async () => {
  await fnd[Symbol.asyncDispose]()
  database[Symbol.dispose]()
  work[Symbol.dispose]()
})

const warningsOf = async (line: string) => {
  const { code, stderr } = await work.run(line)
  expect(code, stderr).toBe(0)
  return stderr
}

test.each(['--always-on', '--no-always-on'])('a dead service with %s is down', async flag => {
  work.write(database.filesOf('dead', 'v1'))
  await work.ok(`deploy dead --name web ${flag}`)
  expect(await work.get('/t/dead/web')).toBe('v1')
  const healthy = await work.run('status')
  database.isUp = false
  await work.get('/t/dead/web/quit')
  await until(async () => {
    await work.get('/t/dead/web')
    return /dead\/web .* down/.test(await work.ok('fns'))
  })

  const status = await work.run('status')
  expect(status.stdout).toMatch(/^dead\/web is down since \S+: it does not start: .*1/)
  expect(status.stdout).not.toContain('hunter2')
  expect(status.code).toBe(healthy.code)
  expect((await work.run('status --strict')).code).toBe(6)
  await until(async () => (await fnd.metric('fnd_service_down')) === 1)
  const { cluster, services } = JSON.parse((await work.run('status --json')).stdout)
  expect([headlineOf(cluster, [], services).title, stateOf([], services)]).toEqual([
    'dead/web is down',
    'down',
  ])
  expect(await work.ok('top')).toStartWith('dead/web is down')
  expect(await work.fails('restart dead/web')).toContain('dead/web is down')
  expect(await warningsOf('config set dead/web A=1')).toContain('warning: dead/web is down')

  database.isUp = true
  await work.ok('restart dead/web')
  expect(await work.ok('fns show dead/web')).toContain('web is up since')
  await work.ok('fns rm dead/web')
})

test('a rollback skips the versions that never started, and only those', async () => {
  const deploy = (version: string, broken = 'no') => {
    work.write(database.filesOf('blog', version))
    const check = broken === 'no' ? '' : ' --no-check'
    return warningsOf(`deploy blog --name web --config BROKEN=${broken}${check}`)
  }
  await deploy('v1')
  await work.ok('stop blog')
  await deploy('v2', 'web')
  await work.fails('start blog')
  await deploy('v3', 'web')
  expect(await work.get('/t/blog/web')).toBe('502')
  // This one replaces a service that is down, and so becomes current before it has started.
  await deploy('v4')
  await deploy('v5')
  for (const expected of ['v4', 'v1']) {
    await work.ok('rollback blog/web')
    expect(await work.get('/t/blog/web')).toBe(expected)
  }
  await work.ok('fns rm blog/web')
})

test('a stopped app runs nothing, also through a deploy and a restart', async () => {
  const types = 'worker: node worker.cjs'
  work.write({ ...database.filesOf('shop', 'v1', types), 'page/index.html': 'page' })
  await work.ok('deploy shop --name web --volume data --attempts 1')
  await work.ok('deploy page --app shop --name page')
  await work.ok('exec shop/web -- touch data/order')
  await work.ok('stop shop')
  await until(() => database.workers.size === 0)
  expect([await work.get('/t/shop/web'), await work.get('/t/shop/page/')]).toEqual(['503', '503'])
  expect(await work.ok('fns show shop/web')).toMatch(/1 error/)
  expect(await work.ok('exec shop/web -- ls data')).toBe('order\n')
  const queued = await fetch(`${fnd.url}/t/shop/web`, { headers: { 'fn-invoke-type': 'detached' } })
  const call = () => fnd.api('GET', `/fnd/v1/calls/${queued.headers.get('fn-call-id')}`)

  work.write(database.filesOf('shop', 'v2', types))
  expect(await warningsOf('deploy shop --name web')).toContain('fnd start shop/web')
  await fnd.stop()
  await fnd.start()
  expect(await work.get('/t/shop/web')).toBe('503')
  expect(await call()).toMatchObject({ state: 'waiting', attempts: [] })

  await work.ok('start shop')
  expect([await work.get('/t/shop/web'), await work.get('/t/shop/page/')]).toEqual(['v2', 'page'])
  await until(() => [...database.workers.values()].join() === 'v2')
  await until(async () => (await call()).state === 'done')
})

test('a first deploy fails for a broken worker, and warns of one-off types', async () => {
  work.write({ 'bad/Procfile': 'mail: exit 7', 'once/Procfile': 'seed: true\nmigrate: sleep 99' })
  expect(await work.fails('deploy bad')).toContain('mail.1 keeps exiting: exit code 7')
  const warnings = await warningsOf('deploy once')
  expect(warnings).toContain('fnd fns scale once/once seed=0')
  expect(warnings).toContain('fnd fns scale once/once migrate=0')
  expect(await warningsOf('fns scale once/once seed=0 migrate=0')).not.toContain('warning')
  // It would show as down in the status of other tests.
  await work.ok('apps rm bad --recursive --yes')
})

test('a stop holds schedules, and outlasts all but an export', async () => {
  const project =
    'name: cron\nfunctions:\n  job:\n    code: job.js\n    path: /job\n' +
    "    schedules:\n      tick: { cron: '0 3 1 1 *' }\n"
  work.write({ 'cron/app.yaml': project, 'cron/job.js': 'export default () => 1' })
  const { fn_id: id } = await work.json('deploy cron')
  const response = await fnd.request('POST', `/fnd/v1/fns/${id}/stop`)
  expect(response.headers.get('fnd-changed-fns')).toBe(id)
  await until(
    async () => (await fnd.api('GET', `/fnd/v1/services?fn_ids=${id}`)).items[0].is_settled,
  )
  expect(await work.fails('restart cron/job')).toContain('fnd start cron/job')

  const everySecond = project.replace('0 3 1 1 *', '* * * * * *')
  work.write({ 'cron/app.yaml': everySecond, 'cron/job.js': 'export default () => 2' })
  await work.ok('deploy cron --prune')
  await work.ok('rollback cron/job')
  // The same schedule in another app shows that its time has come.
  const other = await work.json('deploy cron --app awake')
  const callsOf = async (fnId: string) =>
    (await fnd.api('GET', `/fnd/v1/calls?fn_id=${fnId}`)).items
  await work.ok('calls pause awake/job')
  await until(async () => (await callsOf(other.fn_id)).length > 1)
  expect(await callsOf(id)).toEqual([])

  await work.ok('export out --app cron')
  await work.ok('deploy out/cron --app copy')
  expect(await work.get('/t/copy/job')).toBe('1')
  await using restored = new Fnd()
  await work.ok('backup saved')
  await work.ok(`restore saved --data ${restored.dataDir}`)
  await restored.start()
  expect(await (await fetch(`${restored.url}/t/cron/job`)).json()).toMatchObject({
    code: 'fn-stopped',
  })
})

test("an app's token sees only the states of that app", async () => {
  work.write({ 'f.js': 'export default () => 1' })
  for (const app of ['mine', 'theirs']) await work.ok(`deploy f.js --app ${app} --always-on`)
  const { token } = await work.json('tokens create reader --role read --app mine')
  const init = { headers: { authorization: `Bearer ${token}` } }
  const { items } = JSON.parse(await work.get('/fnd/v1/services', init))
  const { services } = JSON.parse(await work.get('/fnd/v1/status', init))
  for (const list of [items, services]) expect(list).toMatchObject([{ function: 'mine/f' }])
})
