/** Deploys that overlap, are interrupted or are rolled back say what became of them. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Gate } from './gated-service.ts'
import { Workspace } from './workspace.ts'

setDefaultTimeout(120_000)
const fnd = sharedFnd()

/** `status` is an expression, which may use `request`. */
function service(word: string, status = '200'): Record<string, string> {
  const source = `require('http')
    .createServer((request, response) => response.writeHead(${status}).end('${word}'))
    .listen(process.env.PORT)`
  return { 'web/Procfile': 'web: node a.js', 'web/a.js': source }
}

/** Deploys `one`, and leaves the files of `two`, which starts only when the gate opens. */
async function beforeSlowDeploy(app: string) {
  const stack = new DisposableStack()
  const gate = stack.use(new Gate())
  const work = stack.use(new Workspace(fnd, service('one')))
  const deploy = `deploy web --app ${app} --memory 128`
  await work.ok(deploy)
  work.write(gate.files('two'))
  gate.close()
  const waiting = () => until(() => gate.waits > 0, 'the new version starts', 60_000)
  return { gate, work, deploy, waiting, [Symbol.dispose]: () => stack.dispose() }
}

test('a deploy fails if a rollback or another deploy supersedes it', async () => {
  using setup = await beforeSlowDeploy('undone')
  const { work, deploy } = setup
  const first = work.start(`${deploy} --no-check`)
  await first.prints('starting new instances')
  await work.ok('rollback undone/web')
  expect(await first.ended).toMatch(/^1 .*v2 of undone\/web was superseded by a rollback to v1/s)
  const second = work.start(`${deploy} --no-check`)
  await second.prints('starting new instances')
  work.write(service('three'))
  await work.ok('abort undone')
  expect(await work.start(deploy).ended).not.toContain('warning')
  expect(await second.ended).toMatch(/^1 .*v2 of undone\/web was superseded by v3/s)
  // The second deploy has failed last, and its pipeline must not undo v3.
  expect(await work.ok('rollback undone/web')).toContain('undone/web was not changed')
  expect(await work.ok('rollback undone/web')).toContain('100% to v1')
})

test.each(['plain', 'project'])(
  'a slow %s deploy names the later one that it replaces',
  async app => {
    using setup = await beforeSlowDeploy(app)
    const { gate, work, deploy, waiting } = setup
    if (app === 'project')
      work.write({ 'app.yaml': 'name: project\nfunctions: { web: { code: web } }' })
    // A deploy takes its lock only after its build.
    work.write(gate.slowBuild())
    const slow = work.start(`${app === 'project' ? 'deploy' : deploy} --build`)
    await waiting()
    using other = new Workspace(fnd, service('three'))
    await other.ok(`${deploy} --name web --no-check`)
    gate.isOpen = true
    expect(await slow.ended).toMatch(/^0 .*warning: v3 of \S+ replaces v2.*fnd rollback \S+ v2/s)
  },
)

test('Ctrl-C cancels a trial start, and says how to cancel a rollout', async () => {
  using setup = await beforeSlowDeploy('halted')
  const { work, deploy, waiting } = setup
  const inTrial = work.start(deploy)
  await waiting()
  expect(await inTrial.interrupt()).toMatch(/^SIGINT .*nothing was deployed/s)
  for (const line of [`${deploy} --no-check`, 'secrets set halted S=1']) {
    const command = work.start(line)
    await command.prints('starting new instances')
    expect(await command.interrupt()).toMatch(/^SIGINT .*goes on.*fnd rollback halted\/web v1/s)
  }
  await work.ok('rollback halted/web v1')
  expect(await work.get('/t/halted/web/')).toBe('one')
})

test('a stuck release command is shown, and can be aborted', async () => {
  using work = new Workspace(fnd, service('one'))
  const deploy = 'deploy web --app stuck --memory 128 --volume data'
  await work.ok(deploy)
  work.write({ 'web/Procfile': 'web: node a.js\nrelease: echo locked; sleep 1000' })
  const abandoned = work.start(deploy)
  await abandoned.prints('  locked')
  expect(await abandoned.interrupt()).toContain('goes on; stop it with: fnd abort stuck')
  expect((await work.run('status')).stdout).toMatch(/release command of stuck\/web.*fnd abort/s)
  const restart = work.start('restart stuck/web')
  await restart.prints('a release command holds the volume')
  expect(await work.json('abort stuck')).toEqual([{ fn: 'web', node: 1 }])
  expect(await restart.ended).toStartWith('0 ')
  expect(await work.get('/t/stuck/web/')).toBe('one')
  expect((await work.run('status')).stdout).not.toContain('release-running')
  expect(await work.json('abort stuck')).toEqual([])
  expect(await work.fails('abort unborn')).toStartWith('5 ')
  const first = work.start('deploy web --app unborn')
  await first.prints('  locked')
  await work.ok('abort unborn/web')
  expect(await first.ended).toMatch(/^1 .*nothing was deployed: it was stopped with fnd abort/s)
})

test('a rollback restores the health check, and names what it changes', async () => {
  using work = new Workspace(fnd, service('one', "request.url === '/' ? 200 : 404"))
  await work.ok('deploy web --app back --memory 128 --config DB=first')
  work.write(service('two'))
  await work.ok('deploy web --app back --health-path /ready --config DB=second --no-traffic')
  await work.ok('traffic back/web v2=100%')
  const said = await work.start('rollback back/web').ended
  expect(said).toMatch(
    /^0 .*config DB gets another value.*health-path changes from \/ready to unset/s,
  )
  expect(said).not.toMatch(/first|second/)
  expect(await work.get('/t/back/web/')).toBe('one')
})

test.each([
  ['errors', ''],
  ['stored', ' --volume data'],
])('a change warns once if / has failed before it too: %s', async (app, flags) => {
  using work = new Workspace(fnd, service('one', 'Number(process.env.STATUS ?? 200)'))
  const warningsOf = async (line: string) =>
    (await work.start(line).ended).match(/(?<=warning: .* responded to )GET \/ with \d+/g)
  const deploy = `deploy web --app ${app} --memory 128${flags}`
  expect(await warningsOf(`${deploy} --config STATUS=500`)).toEqual(['GET / with 500'])
  expect(await warningsOf(`config set ${app}/web STATUS=503`)).toEqual(['GET / with 503'])
  expect(await warningsOf(`config unset ${app}/web STATUS`)).toBeNull()
})

test('a start waits for the end of 502 responses, and fails if they last', async () => {
  using work = new Workspace(fnd, service('one', '(this.n = (this.n ?? 0) + 1) > 5 ? 200 : 502'))
  const deploy = 'deploy web --app proxied --memory 128'
  expect(await work.start(deploy).ended).not.toContain('with 502')
  await work.ok('stop proxied/web')
  await work.ok('start proxied/web')
  expect((await fetch(`${fnd.url}/t/proxied/web/`)).status).toBe(200)
  work.write(service('two', '502'))
  const said = await work.start(`${deploy} --no-check --start-timeout 8`).ended
  expect(said).toMatch(/^1 .*GET \/ responds with 502, and with 200 before/s)
})

test('a schedule waits for its version, and goes if that never serves', async () => {
  using setup = await beforeSlowDeploy('timed')
  const { gate, work } = setup
  const web = { code: 'web', schedules: { late: { cron: '* * * * * *', path: '/late' } } }
  work.write({ 'app.yaml': JSON.stringify({ name: 'timed', functions: { web } }) })
  const { fn_id: id } = await work.json('deploy --no-check --no-wait')
  const runsOf = async (name: string): Promise<number> => {
    const { items } = await fnd.api('GET', `/fnd/v1/schedules?fn_id=${id}&details=true`)
    return items.find((one: { name: string }) => one.name === name).last_calls.length
  }
  const annotations = { 'fnd.io/schedule.manual': { cron: '* * * * * *', path: '/' } }
  await fnd.api('PUT', `/v2/fns/${id}`, { annotations })
  await until(async () => (await runsOf('manual')) >= 2, 'the other schedule runs', 60_000)
  expect(await runsOf('late')).toBe(0)
  expect(await work.ok('schedules list')).toMatch(/late.*after the rollout/)
  const { stderr } = await work.run('rollback timed/web')
  expect(stderr.match(/the schedule [^,]*/g)).toEqual(['the schedule late is removed'])
  gate.isOpen = true
  await work.ok('deploy --no-check')
  await until(async () => (await runsOf('late')) > 0, 'the new schedule runs', 60_000)
})

test.each(['directory', 'project'])(
  'the deploy of a %s fails again if it is repeated',
  async app => {
    using work = new Workspace(fnd, service('one'))
    work.write({ 'web/Procfile': 'web: node a.js\nworker: exit 3\n' })
    if (app === 'project')
      work.write({ 'app.yaml': 'name: retried\nfunctions: { web: { code: web } }' })
    const deploy = app === 'project' ? 'deploy' : 'deploy web --app repeated'
    expect(await work.fails(deploy)).toMatch(/worker.*(crashing|exit)/s)
    expect(await work.fails(deploy)).toMatch(/worker.*(crashing|exit)/s)
    expect((await work.run(`${deploy} --no-check`)).code).toBe(0)
  },
)

test("with --json, an error has the server's code", async () => {
  using work = new Workspace(fnd, {
    'a.ts': 'export default () => 1',
    'b.ts': 'throw new Error("broken")\nexport default () => 1',
    'web/Procfile': 'web: exit 3',
  })
  const codeOf = async (line: string) => {
    const { stderr } = await work.run(`${line} --json`)
    return JSON.parse(stderr.trim().split('\n').at(-1) ?? '').error.code
  }
  await work.ok('deploy a.ts --app coded')
  expect(await codeOf('apps create coded')).toBe('app-exists')
  expect(await codeOf('deploy a.ts --app coded --name c --path /a')).toBe('trigger-source-exists')
  expect(await codeOf('deploy b.ts --app coded')).toBe('init-failed')
  expect(await codeOf('deploy web --app coded')).toBe('init-failed')
  expect(await codeOf('logs coded/none')).toBe('fn-not-found')
  expect(await codeOf('deploy a.ts --stage x')).toBeUndefined()
})
