/** Deploys that are killed, or that fail or wait while another one runs. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Gate } from '../gated-service.ts'
import { runOnTerminal } from '../terminal.ts'
import { respondsWith, Workspace } from '../workspace.ts'

setDefaultTimeout(120_000)
const fnd = sharedFnd()

const project = (app: string, more = '') =>
  `name: ${app}\nfunctions:\n  pay:\n    code: pay.js\n${more}`

/** Starts the deploys while the lock is taken, so that all are planned before any is stored. */
async function deployTogether(app: string, ...all: [Workspace, string][]): Promise<string[]> {
  const { id } = await fnd.api('POST', `/fnd/v1/deploy-locks/${app}`)
  const ends = []
  for (const [work, line] of all) {
    const deploy = work.start(line)
    await deploy.prints('waiting for another deploy')
    ends.push(deploy.ended)
  }
  await fnd.api('DELETE', `/fnd/v1/deploy-locks/${app}/${id}`)
  return Promise.all(ends)
}

test('a rollback after a deploy that was killed in its build changes nothing', async () => {
  using work = new Workspace(fnd, { 'app.yaml': project('killed') })
  for (const word of ['one', 'two']) {
    work.write({ 'pay.js': respondsWith(word) })
    await work.ok('deploy')
  }
  // The build kills the command that runs it.
  work.write({ 'app.yaml': project('killed', '    build: [kill -9 $PPID]\n') })
  expect(await work.start('deploy').ended).toStartWith('SIGKILL')
  for (const word of ['two', 'one']) {
    await work.ok('rollback killed')
    expect(await work.get('/t/killed/pay')).toBe(word)
  }
})

test('on a terminal, the rollback after a failure without changes asks', async () => {
  using work = new Workspace(fnd, { 'app.yaml': project('asked') })
  for (const word of ['one', 'two']) {
    work.write({ 'pay.js': respondsWith(word) })
    await work.ok('deploy')
  }
  work.write({ 'pay.js': "import './missing.js'" })
  await work.fails('deploy')
  for (const [answer, code, word] of [
    ['no', 2, 'two'],
    ['rollback', 0, 'one'],
  ] as const) {
    const result = await runOnTerminal(fnd, work, 'rollback asked', answer)
    expect(result.screen).toContain('would therefore undo the change before that deploy')
    expect([result.code, await work.get('/t/asked/pay')]).toEqual([code, word])
  }
})

test('a restore of the app forgets the failed deploy before it', async () => {
  using work = new Workspace(fnd, { 'app.yaml': project('saved'), 'pay.js': respondsWith('one') })
  await work.ok('deploy')
  await work.ok('backup fnd.backup')
  work.write({ 'app.yaml': project('saved', "    build: ['false']\n") })
  await work.fails('deploy')
  await work.ok('restore fnd.backup --app saved --yes')
  expect(await work.fails('rollback saved')).toStartWith('1 ')
})

test('a failure beside a running deploy neither waits for it nor undoes it', async () => {
  using gate = new Gate()
  const files = { 'old.js': respondsWith('old'), 'bad.js': `import './missing.js'` }
  using work = new Workspace(fnd, { ...gate.files('new'), ...files })
  await work.ok('deploy old.js --app beside --name web')
  gate.close()
  const good = work.start('deploy web --app beside --name web --memory 128')
  await until(() => gate.waits > 0, 'the trial start begins', 60_000)
  await work.fails('deploy bad.js --app beside --name web')
  gate.isOpen = true
  expect(await good.ended).toStartWith('0 ')
  expect(await work.ok('rollback beside')).toContain('beside was not changed')
  expect(await work.get('/t/beside/web')).toBe('new - -')
  await work.ok('rollback beside')
  expect(await work.get('/t/beside/web')).toBe('old')
})

test('a deploy that has waited notices that another stage has taken its app', async () => {
  const stages = 'stages: { test: {}, live: {} }\n'
  using work = new Workspace(fnd, { 'app.yaml': project('s', stages), 'pay.js': respondsWith('a') })
  const [first, second] = await deployTogether(
    'staged',
    [work, 'deploy --app staged --stage live'],
    [work, 'deploy --app staged --stage test'],
  )
  expect(first).toStartWith('0 ')
  expect(second).toMatch(/^2 .*pass --force/s)
})

test('a deploy that has waited notices that another file has taken its name', async () => {
  using work = new Workspace(fnd, { 'a/pay.js': respondsWith('a'), 'b/pay.js': respondsWith('b') })
  const [, second] = await deployTogether(
    'named',
    [work, 'deploy a/pay.js --app named'],
    [work, 'deploy b/pay.js --app named'],
  )
  expect(second).toMatch(/^1 .*was deployed from a\/pay.js/s)
  expect(await work.get('/t/named/pay')).toBe('a')
})

test('a rollout repeats a start that another command has cancelled', async () => {
  using gate = new Gate()
  using work = new Workspace(fnd, { ...gate.files('one'), 'note.txt': 'note' })
  await work.ok('deploy web --app copied --name web --volume data')
  const first = await work.get('/t/copied/web/id')
  const countFailures = () => fnd.currentMetric('fnd_pool_start_failures_total')
  const failures = await countFailures()
  gate.close()
  const restart = work.start('restart copied/web --yes')
  await until(() => gate.waits > 0, 'the new instance starts', 60_000)
  // A copy into the volume stops all that uses it.
  const copy = work.start('volumes cp note.txt copied/web:data/note.txt')
  await until(() => gate.waiters.size > 1, 'the instance starts again', 60_000)
  gate.isOpen = true
  expect(await copy.ended).toStartWith('0 ')
  expect(await restart.ended).toStartWith('0 ')
  expect(await work.get('/t/copied/web')).toBe('one - -')
  expect(await work.get('/t/copied/web/id')).not.toBe(first)
  expect(await countFailures()).toBe(failures)
})
