/** A deploy has its app to itself, from its first change to its last check. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { judgeLock, type LockFacts } from '../../src/processes/deploy-lock/decide.ts'
import { sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Gate } from './gated-service.ts'
import { respondsWith, Workspace } from './workspace.ts'

setDefaultTimeout(120_000)
const fnd = sharedFnd()

test.each<[Partial<LockFacts>, string]>([
  [{}, 'free'],
  [{ holderId: 'B' }, 'own'],
  [{ holderId: 'A' }, 'abandoned'],
  [{ holderId: 'C', uses: [{ id: 'C', kind: 'client' }] }, 'busy'],
  [{ holderId: 'A', running: ['migrate'] }, 'busy'],
  [{ holderId: 'B', uses: [{ id: 'A', kind: 'command' }] }, 'busy'],
  [{ uses: [{ id: 'A', kind: 'client' }] }, 'free'],
  [{ uses: [{ id: 'A', kind: 'waiting' }] }, 'busy'],
  [{ uses: [{ id: 'C', kind: 'waiting' }] }, 'free'],
])('for the deploy B, a lock with %j is %s', (facts, verdict) => {
  const none = { holderId: undefined, uses: [], running: [], missing: [] }
  expect<string>(judgeLock('B', { ...none, ...facts })).toBe(verdict)
})

test('deploys wait in the order of their arrival, and fnd abort ends a stuck one', async () => {
  using gate = new Gate()
  const later = { 'two.js': respondsWith('two'), 'three.js': respondsWith('three') }
  using work = new Workspace(fnd, { ...gate.files('one'), ...later })
  gate.close()
  const stuck = work.start('deploy web --app shop --memory 128')
  await until(() => gate.waits > 0, 'the trial start begins', 60_000)
  const waiting = []
  for (const file of Object.keys(later)) {
    waiting.push(work.start(`deploy ${file} --app shop --name web`))
    await waiting.at(-1)?.prints('if it is stuck: fnd abort shop')
  }
  await work.ok('deploy two.js --app other')
  expect(await work.get('/t/shop/web')).toBe('404')
  expect(await work.ok('abort shop')).toContain('has lost its lock')
  for (const { ended } of waiting)
    expect(await ended).toMatch(
      /^0 .*another deploy of shop, which \S+ from 127\S+ began \d+ s ago/s,
    )
  gate.isOpen = true
  expect(await stuck.ended).toMatch(/^1 .*has lost its app's lock/s)
  expect(await work.get('/t/shop/web')).toBe('three')
})

test('several deploys that wait for a killed one all get their turn', async () => {
  using gate = new Gate()
  using work = new Workspace(fnd, { ...gate.files('one'), 'two.js': respondsWith('two') })
  gate.close()
  const killed = work.start('deploy web --app queue --memory 128')
  await until(() => gate.waits > 0, 'the trial start begins', 60_000)
  const waiting = ['a', 'b'].map(name => work.start(`deploy two.js --app queue --name ${name}`))
  for (const { prints } of waiting) await prints('if it is stuck')
  await killed.interrupt('SIGKILL')
  gate.isOpen = true
  for (const { ended } of waiting) expect(await ended).toStartWith('0 ')
})

test('a request without a lock waits for the deploy that has it', async () => {
  const { id } = await fnd.api('POST', '/fnd/v1/deploy-locks/held')
  const plain = fnd.api('POST', '/fnd/v1/projects', { name: 'held', functions: [] })
  await fnd.api('POST', '/fnd/v1/projects', { name: 'free', functions: [] })
  expect((await fnd.api('GET', '/v2/apps?name=held')).items).toEqual([])
  await fnd.api('DELETE', `/fnd/v1/deploy-locks/held/${id}`)
  expect((await plain).changes).toMatchObject([{ action: 'create', name: 'held' }])
})

test('behind a proxy that removes its header, a deploy warns and goes on', async () => {
  await using proxy = Bun.serve({
    port: 0,
    async fetch(request) {
      const { pathname, search } = new URL(request.url)
      const { method, headers } = request
      headers.delete('fnd-deploy-id')
      const body = request.body && (await request.bytes())
      return fetch(fnd.url + pathname + search, { method, headers, body })
    },
  })
  using work = new Workspace(fnd, { 'one.js': respondsWith('one') })
  const deploy = work.start(`deploy one.js --app proxied --url http://127.0.0.1:${proxy.port}`)
  expect(await deploy.ended).toMatch(/^0 .*proxied is not locked/s)
})
