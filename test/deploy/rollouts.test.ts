/** Rollouts on a single node, through the command line and the API. */
import { afterEach, expect, setDefaultTimeout, test } from 'bun:test'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Gate } from './gated-service.ts'
import { respondsWith, Workspace } from './workspace.ts'

setDefaultTimeout(120_000)
const fnd = sharedFnd()
// A failed rollout would show in the status that another test reads.
afterEach(async () => {
  const { items } = await fnd.api('GET', '/v2/apps')
  for (const { name } of items) await fnd.api('DELETE', `/v1/apps/${name}`)
})

async function deployed(app: string, flags = '') {
  const gate = new Gate()
  const work = new Workspace(fnd, gate.files('one'))
  const { fn_id: id } = await work.json(`deploy web --app ${app} ${flags}`.trim())
  const dispose = () => {
    gate[Symbol.dispose]()
    work[Symbol.dispose]()
  }
  const get = (path = '') => work.get(`/t/${app}/web/${path}`)
  const waiting = () => until(() => gate.waits > 0, 'a new instance starts')
  const instances = async () => (await fnd.api('GET', `/fnd/v1/fns/${id}`)).instances.length
  return { id, gate, work, get, waiting, instances, [Symbol.dispose]: dispose }
}

test('the old version serves through every kind of change, and then the new one', async () => {
  using service = await deployed('kinds')
  const { gate, work, get, waiting } = service
  work.write(gate.files('two'))
  const changes = [
    ['deploy web --app kinds --no-check', 'two - -'],
    ['config set kinds A=1', 'two 1 -'],
    ['secrets set kinds/web S=2', 'two 1 2'],
    ['rollback kinds/web', 'one 1 2'],
    ['redis enable kinds', 'one 1 2'],
    ['restart kinds/web', 'one 1 2'],
  ] as const
  for (const [line, after] of changes) {
    const before = [await get(), await get('id')]
    gate.close()
    const changing = work.ok(line)
    await waiting()
    expect([await get(), await get('id')], line).toEqual(before)
    gate.isOpen = true
    await changing
    expect(await get(), line).toBe(after)
    expect(await get('id'), line).not.toBe(before[1])
  }
})

test('after two broken deploys, the hint returns to the version that serves', async () => {
  using service = await deployed('undone', '--volume data')
  const { work, get } = service
  let message = ''
  for (const word of ['two', 'three']) {
    work.write({ 'web/a.js': `throw new Error('${word}')` })
    message = await work.fails('deploy web --app undone')
  }
  const command = 'rollback undone/web v1'
  expect(message).toContain(`; to return to the version that runs: fnd ${command};`)
  const note = 'v1 still serves, because the rollout of the current version has failed'
  expect((await work.run('versions undone/web')).stderr).toContain(note)
  expect((await work.run('traffic undone/web')).stderr).toContain(note)
  await work.ok(command)
  expect(await get()).toBe('one - -')
  expect(await work.ok('status')).not.toContain('rollout-failed')
  expect((await work.run('versions undone/web')).stderr).toBe('')
})

test.each(['', '/web'])(
  'after a failed rollback of the app%s, another guesses nothing',
  async fn => {
    const app = fn ? 'one' : 'whole'
    using service = await deployed(app)
    const { gate, work, get } = service
    const failsWithSecret = 'if (process.env.S) process.exit(1)\n'
    work.write({ 'web/a.js': failsWithSecret + gate.files('two')['web/a.js'] })
    await work.ok(`deploy web --app ${app}`)
    work.write(gate.files('three'))
    await work.ok(`deploy web --app ${app}`)
    await work.ok(`secrets set ${app} S=1`)
    await work.fails(`rollback ${app}${fn}`)
    const history = await work.ok(`versions ${app}/`)
    expect(history).toMatch(/^4 \(.*has not served\)/m)
    expect(history).not.toContain('undone')

    const command = `rollback ${app}/ --to`
    expect(await work.fails(`rollback ${app}`)).toContain(`to keep that: fnd ${command} 3;`)
    await work.ok(`${command} 3`)
    expect(await get()).toBe('three - 1')
    expect(await work.ok('status')).not.toContain('rollout-failed')
  },
)

test('the hint has a rollback for each service that failed', async () => {
  using gate = new Gate()
  const project = 'name: pair\nservices: { one: { code: web }, two: { code: web } }'
  using work = new Workspace(fnd, { ...gate.files('old'), 'app.yaml': project })
  await work.ok('deploy')
  work.write({ 'web/a.js': `throw new Error('broken')` })
  const message = await work.fails('deploy --no-check')
  expect(message).not.toContain('volume')
  const commands = /(?<=that runs: fnd )[^;\n]+/.exec(message)?.[0].split(' && fnd ') ?? []
  expect(commands.toSorted()).toEqual(['rollback pair/one v1', 'rollback pair/two v1'])
  for (const command of commands) await work.ok(command)
  expect(await work.ok('status')).not.toContain('rollout-failed')
})

test("the first rollout snapshot undoes a failed version's writes", async () => {
  const withRows = (code: string) => ({
    'web/Procfile': 'web: node a.js',
    'web/a.js': `const fs = require('fs'), file = 'data/rows'\n${code}`,
  })
  using work = new Workspace(
    fnd,
    withRows(`if (!fs.existsSync(file)) fs.writeFileSync(file, 'whole')
      const serve = (q, r) => r.end(fs.readFileSync(file))
      require('http').createServer(serve).listen(process.env.PORT)`),
  )
  await work.ok('deploy web --app migrated --volume data')
  work.write(withRows(`fs.writeFileSync(file, 'half migrated'); process.exit(3)`))
  expect(await work.fails('deploy web --app migrated')).toContain('its writes stay in the volume')
  expect(await work.get('/t/migrated/web/')).toBe('half migrated')
  const listed = await work.ok('volumes snapshots migrated/web')
  const first = Math.min(...(listed.match(/^\d+(?=.*rollout)/gm) ?? []).map(Number))
  await work.ok(`volumes restore migrated/web ${first} --yes`)
  expect(await work.get('/t/migrated/web/')).toBe('whole')
})

test('a broken change leaves the old version serving, also after a restart', async () => {
  using service = await deployed('broken')
  const { work, get } = service
  await work.ok('secrets set broken S=old')
  const message = await work.fails('config set broken A=bad')
  expect(message).toMatch(/^1 .*broken\/web does not start with this change.*A is bad/s)
  expect(message).not.toContain('fnd rollback')
  await work.fails('secrets set broken S=new')
  await work.ok('rotate secrets-key')
  await fnd.stop()
  await fnd.start()
  expect(await get()).toBe('one - old')
  expect(await work.ok('config get broken A')).toBe('bad\n')
  expect(await work.ok('status')).toMatch(/broken\/web keeps its earlier code.*rollout-failed/)
  expect(await work.ok('fns show broken/web')).toMatch(/rollout +failed/)
  expect(await work.ok('audit')).toContain('fn.rollout-failed')
  await work.ok('config unset broken A')
  expect(await get()).toBe('one - new')
  expect(await work.ok('status')).not.toContain('rollout-failed')
})

test('--no-wait returns while the old version serves, and --stop-first ends that', async () => {
  using service = await deployed('eager')
  const { gate, work, get, waiting } = service
  gate.close()
  await work.ok('config set eager A=1 --no-wait')
  await waiting()
  expect(await get()).toBe('one - -')
  await work.ok('restart eager/web --stop-first')
  const next = get()
  gate.isOpen = true
  expect(await next).toBe('one 1 -')
})

test('a quota for one instance is announced as a pause', async () => {
  using service = await deployed('tight', '--memory 128')
  const { work, get } = service
  await work.ok('apps update tight --memory-quota 200')
  const { stderr, code } = await work.run('config set tight A=1')
  expect([code, stderr]).toEqual([0, expect.stringContaining('there is a pause')])
  expect(await get()).toBe('one 1 -')
  await work.fails('config set tight A=bad')
  expect(await get()).toBe('one 1 -')
})

test('a new service runs without requests, unless it is told to sleep', async () => {
  using awake = await deployed('awake')
  using asleep = await deployed('asleep', '--no-always-on')
  expect([await awake.instances(), await asleep.instances()]).toEqual([1, 0])
  await asleep.work.fails('config set asleep A=bad')
  expect(await asleep.get()).toBe('one - -')
})

test('a plain API client gets the new version of a warm function at its next call', async () => {
  using work = new Workspace(fnd, { 'f.js': respondsWith('f', 'A') })
  const { fn_id: id, url } = await work.json('deploy f.js')
  for (const A of ['1', '2', '3']) {
    await fnd.api('PUT', `/v2/fns/${id}`, { config: { A } })
    expect(await work.get(url)).toBe(`f ${A}`)
  }
})

test('a restarted node is not healthy until its instances are ready', async () => {
  using service = await deployed('warm', '--min-instances 1')
  const { gate, work, waiting } = service
  gate.close()
  await fnd.stop()
  await fnd.start()
  await waiting()
  const { code, stdout } = await work.run('status')
  expect([code, stdout]).toEqual([6, expect.stringContaining('node-warming')])
  gate.isOpen = true
  await until(async () => (await work.run('status')).code === 0, 'the node is healthy', 30_000)
})

test("one app's kept instances do not shut out another app, and status names them", async () => {
  await using full = await Fnd.start({
    FND_MAX_TOTAL_MEMORY_BYTES: '400MiB',
    FND_SPARE_WORKERS: '0',
  })
  const code = { source: respondsWith('here') }
  await full.deploy('all', code, { app: 'large', settings: { 'min-instances': 4 } })
  const { url } = await full.deploy('one', code, { app: 'small' })
  using work = new Workspace(full)
  const warning = /no memory for all instances that large\/all should keep/
  await until(async () => warning.test((await work.run('status')).stdout), 'status warns')
  expect(await work.get(url)).toBe('here')
})
