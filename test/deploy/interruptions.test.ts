import { expect, test } from 'bun:test'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { stateOf, waitForResult } from '../e2e/queued.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })

/** The first attempt of a queued call never ends. */
const handler = `async request => {
  if (request.headers.get('fnd-attempt') !== '1') return new Response('done')
  console.log('job begun')
  await Bun.sleep(600_000)
}`
const sources = {
  function: { 'index.js': `export default { fetch: ${handler} }` },
  service: {
    Procfile: 'web: node web.js',
    'web.js': `Bun.serve({ port: process.env.PORT, idleTimeout: 0, fetch: ${handler} })`,
  },
}

function logged(user: Workspace, app: string, text: RegExp): Promise<boolean> {
  return until(async () => text.test(await user.ok(`logs ${app}/main`)), `${app} logs ${text}`)
}

test.concurrent.each([
  ['changed', 'service', 'config set changed/main A=1', 'other change needs its volume'],
  ['copied', 'function', 'volumes cp index.js copied/main:data/', 'copied into its volume'],
  ['filled', 'service', 'exec filled/main -- fallocate -l 3M data/large', 'its volume is full'],
] as const)(
  'work on a volume that is %s learns why it ends, and loses no attempt',
  async (app, kind, cause, reason) => {
    using user = new Workspace(fnd, {
      ...sources[kind],
      'data/import.sh': 'touch data/begun; sleep 600',
    })
    const limits = '--memory 128 --volume-size 2 --attempts 1 --async-timeout 10m --stop-timeout 1'
    await user.ok(`deploy . --app ${app} --name main --volume data --include data ${limits}`)
    const command = user.fails(`exec ${app}/main -- sh data/import.sh`)
    await until(async () => (await user.ok(`exec ${app}/main -- ls data`)).includes('begun'))
    const id = (await user.ok(`call ${app}/main --async`)).trim()
    await logged(user, app, /job begun/)

    await user.run(cause)
    expect(await command).toContain(reason)
    await logged(user, app, new RegExp(`interrupting the call ${id}, because .*${reason}`))
    await user.ok(`fns update ${app}/main --volume-size 10`)
    const { state, attempts } = await waitForResult(fnd, { id })
    expect(state).toBe('done')
    expect(attempts[0]?.error).toMatch(new RegExp(`^Interrupted, .*${reason}.*not counted`))
    expect(await user.ok(`logs ${app}/main`)).not.toContain('--async-timeout')
  },
  120_000,
)

test.concurrent('the log says why a worker was stopped, and that it had to be killed', async () => {
  using user = new Workspace(fnd, { Procfile: 'worker: trap "" TERM; echo deaf; sleep 600' })
  await user.ok('deploy . --app deaf --name main --memory 64 --stop-timeout 1')
  await logged(user, 'deaf', /deaf$/m)
  await user.ok('restart deaf/main --stop-first')
  await logged(user, 'deaf', /because its service was changed.*killed worker.1 .*--stop-timeout/s)
}, 120_000)

test.concurrent("a call loses no attempt when its node's memory runs out", async () => {
  await using small = await Fnd.start({ FND_MAX_TOTAL_MEMORY_BYTES: '400MiB' })
  const server = sources.service['web.js']
  const hold = (bytes: number) => `globalThis.held = Buffer.alloc(${bytes}, 1);`
  using user = new Workspace(small, { ...sources.service, 'web.js': hold(110e6) + server })
  await user.ok('deploy . --app other --name main --memory 400')
  expect(await user.get('/t/other/main')).toBe('done')
  user.write({ 'web.js': server.replace('await', `${hold(330e6)} await`) })
  await user.ok('deploy . --app large --name main --memory 400 --attempts 1')
  const id = (await user.ok('call large/main --async')).trim()
  const [first] = await until(async () => {
    const { attempts } = await stateOf(small, { id })
    return attempts.length > 0 && attempts
  })
  expect(first?.error).toBe('Interrupted, because its node had no memory left (not counted)')
  expect((await stateOf(small, { id })).state).not.toBe('failed')
}, 120_000)
