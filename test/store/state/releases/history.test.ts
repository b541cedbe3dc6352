import { expect, test } from 'bun:test'
import type { DeployMark } from '../../../../src/model/deploys/mark.ts'
import type { App } from '../../../../src/model/objects.ts'
import {
  asReleased,
  assertWhole,
  type ReleaseContent,
} from '../../../../src/model/releases/release.ts'
import { earlierReleasesOf, findRecentFailure } from '../../../../src/model/releases/rollback.ts'
import type { Command } from '../../../../src/store/state/commands.ts'
import { StateDb } from '../../../../src/store/state/db.ts'
import { queriesOf } from '../../../../src/store/state/kinds.ts'
import { imagesSql } from '../../../../src/store/state/references.ts'
import { presentContentOf } from '../../../../src/store/state/releases/objects.ts'
import { seed } from '../../../seed.ts'
import { aFn, anApp, aTrigger, entryOf } from '../../sample.ts'

const atMs = 2000

function markOf(id: string, fields: Partial<DeployMark> = {}): DeployMark {
  return { appName: 'shop', id, atMs, ageMs: 0, author: 'ci', ...fields }
}

function openShop(version: number) {
  const db = new StateDb(':memory:')
  const state = queriesOf(db.rows)
  const attempt = (command: Command) => db.apply([entryOf(db.appliedIndex + 1, command)])[0]
  const run = (command: Command) => expect(attempt(command)).toMatchObject({ ok: true })
  run({ type: 'cluster.version', version })
  run({ type: 'app.create', app: anApp('a', { name: 'shop' }) })
  const app = () => state.app('a') as App
  return {
    db,
    state,
    app,
    attempt,
    run,
    create: (id: string, more = {}) =>
      run({ type: 'fn.create', fn: aFn(id, 'a', { name: id, image: `${id}:1` }), ...more }),
    deploy: (id: string, image: string, more = {}) =>
      run({ type: 'fn.deploy', id, atMs, patch: { image }, ...more }),
    configure: (config: Record<string, string>, more = {}) =>
      run({ type: 'app.update', id: 'a', atMs, patch: { config }, ...more }),
    /** The releases that repeated rollbacks would reach. */
    earlier() {
      const isChanged = state.openDeploys(app()).some(one => one.changed.length > 0)
      return earlierReleasesOf(state.releases(app()), isChanged, () => false).map(({ number }) => {
        const { app: own, fns } = state.releaseContent(app(), number)
        return [number, ...fns.map(({ fn }) => fn.image), ...Object.values(own.config)].join(' ')
      })
    },
    [Symbol.dispose]: () => db[Symbol.dispose](),
  }
}

function comparable({ app, fns, triggers }: ReleaseContent) {
  return {
    app: asReleased(app),
    fns: Object.fromEntries(fns.map(({ fn, version }) => [fn.id, [asReleased(fn), version]])),
    triggers: Object.fromEntries(triggers.map(one => [one.id, asReleased(one)])),
  }
}

test(`random changes leave every kept release as it was saved (seed ${seed})`, () => {
  using shop = openShop(13)
  const { state, db, app } = shop
  const saved = new Map<number, object>()
  for (let step = 0; step < 300; step++) {
    const pick = (count: number, salt: string) => Bun.hash.crc32(`${seed} ${step} ${salt}`) % count
    const name = `f${pick(3, 'name')}`
    const id = state.fns({ appId: 'a', name }, { after: '', limit: 1 })[0]?.id ?? `${name}-${step}`
    const image = `bundle:sha256-${pick(30, 'image')}`
    const config = { A: String(pick(3, 'value')) }
    const commands: Command[] = [
      { type: 'fn.create', fn: aFn(id, 'a', { name, image }) },
      { type: 'fn.deploy', id, atMs, patch: { image } },
      { type: 'fn.update', id, atMs, patch: { image } },
      { type: 'fn.update', id, atMs, patch: { config } },
      { type: 'fn.traffic', id, atMs, shares: [{ version: 1 + pick(3, 'to'), percent: 100 }] },
      { type: 'app.update', id: 'a', atMs, patch: { config } },
      { type: 'trigger.create', trigger: aTrigger(`t-${id}`, 'a', id, { source: `/${name}` }) },
      pick(4, 'rare') ? { type: 'trigger.delete', id: `t-${id}` } : { type: 'fn.delete', id },
    ]
    const marks = [undefined, markOf(`d${step}`), markOf(`d${step}`, { isComplete: true })]
    const deploy = marks[pick(3, 'mark')]
    const outcome = shop.attempt({
      ...(commands[pick(8, 'type')] as Command),
      ...(deploy && { deploy }),
    })
    expect(outcome).not.toMatchObject({ code: 'internal' })
    const releases = state.releases(app())
    const next = (releases[0]?.number ?? 0) + 1
    const present = comparable(presentContentOf(db.rows, app()))
    expect(comparable(state.releaseContent(app(), next))).toEqual(present)
    if (!saved.has(next - 1)) saved.set(next - 1, present)
    const images = db.rows.all(imagesSql).map(row => row.image)
    for (const { number } of step % 20 === 19 ? releases : []) {
      const content = state.releaseContent(app(), number)
      assertWhole(content)
      expect<unknown>(comparable(content)).toEqual(saved.get(number))
      for (const { fn, version } of content.fns) {
        const now = state.fn(fn.id)
        expect(images).toContain(fn.image)
        if (now) expect(state.versions(now).map(one => one.number)).toContain(version)
      }
    }
  }
  expect(saved.size).toBeGreaterThan(30)
})

test('a hundred changes by hand are kept, and the deploys before them', () => {
  using shop = openShop(13)
  shop.create('web', { deploy: markOf('one', { isComplete: true }) })
  for (let n = 1; n <= 120; n++) shop.configure({ N: String(n) })
  const numbers = shop.state.releases(shop.app()).map(one => one.number)
  expect([numbers.length, ...numbers.slice(-2)]).toEqual([101, 22, 1])
  expect(shop.db.rows.all('SELECT * FROM release_objects')).toHaveLength(102)
})

test('a release has served once its rollout has finished, also at a later try', () => {
  using shop = openShop(13)
  shop.create('web')
  const rollout = (id: string) => ({ rollout: { id, atMs, fnIds: ['web'] } })
  const fail = (id: string) =>
    shop.run({ type: 'rollout.fail', fnId: 'web', id, failure: { node: 1, reason: 'exited' } })
  shop.configure({ A: 'bad' }, rollout('r1'))
  fail('r1')
  shop.configure({ A: 'slow' }, rollout('r2'))
  fail('r2')
  shop.run({ type: 'fn.restart', id: 'web', atMs, stopsFirst: false, ...rollout('r3') })
  shop.run({ type: 'rollout.finish', fnId: 'web', id: 'r3' })
  shop.configure({ A: 'last' })
  expect(shop.earlier()).toEqual(['3 web:1 slow', '1 web:1'])
})

test('a change by hand does not wait for a stopped service whose deploy has not served', () => {
  using shop = openShop(13)
  shop.create('web')
  const rollout = (id: string) => ({ rollout: { id, atMs, fnIds: ['web'] } })
  const finish = (id: string) =>
    shop.run({ type: 'rollout.finish', fnId: 'web', id, isUntried: true })
  shop.deploy('web', 'web:2', rollout('r1'))
  finish('r1')
  shop.configure({ A: 'good' }, rollout('r2'))
  finish('r2')
  shop.configure({ A: 'last' })
  expect(shop.earlier()).toEqual(['3 web:2 good', '1 web:1'])
})

test('a deploy of only settings does not wait for the version of an earlier one', () => {
  using shop = openShop(13)
  for (const id of ['db', 'web']) shop.create(id)
  const last = (id: string) => ({ deploy: markOf(id, { isComplete: true }) })
  shop.deploy('db', 'db:2', { deploy: markOf('both'), rollout: { id: 'r', atMs, fnIds: ['db'] } })
  shop.run({ type: 'rollout.finish', fnId: 'db', id: 'r', isUntried: true })
  shop.deploy('web', 'web:2', last('both'))
  shop.run({ type: 'fn.update', id: 'db', atMs, patch: { timeoutS: 7 }, ...last('settings') })
  shop.deploy('web', 'web:3', last('code'))
  expect(shop.earlier().slice(0, 2)).toEqual(['4 db:2 web:2', '3 db:2 web:2'])
})

test('a function whose deploy has failed is saved as it serves', () => {
  using shop = openShop(13)
  for (const id of ['api', 'web']) shop.create(id)
  shop.deploy('api', 'api:2', { deploy: markOf('bad'), rollout: { id: 'r', atMs, fnIds: ['api'] } })
  shop.run({ type: 'rollout.fail', fnId: 'api', id: 'r', failure: { node: 1, reason: 'exited' } })
  for (const image of ['web:2', 'web:3'])
    shop.deploy('web', image, { deploy: markOf(image, { isComplete: true }) })
  expect(shop.earlier().slice(0, 2)).toEqual(['3 api:1 web:2', '2 api:1 web:1'])
})

test('a change by hand in the middle of a deploy is no state to go back to', () => {
  using shop = openShop(13)
  for (const id of ['api', 'web']) shop.create(id)
  shop.run({ type: 'deploy-attempt.put', appId: 'a', id: 'd', atMs, author: 'ci' })
  shop.run({ type: 'deploy-lock.acquire', app: 'shop', id: 'd', holder: '', scope: 'deploy', atMs })
  shop.deploy('api', 'api:2', { deploy: markOf('d') })
  shop.configure({ A: 'meanwhile' })
  shop.deploy('web', 'web:2', { deploy: markOf('d', { isComplete: true }) })
  expect(shop.state.releases(shop.app())).toHaveLength(3)
  shop.run({ type: 'deploy-attempt.succeed', appId: 'a', id: 'd' })
  expect(shop.earlier()[0]).toBe('2 api:1 web:1')
})

test('a killed deploy holds no rollback back once a change by hand has followed it', () => {
  using shop = openShop(13)
  shop.create('web')
  shop.run({ type: 'deploy-lock.acquire', app: 'shop', id: 'd', holder: '', scope: 'deploy', atMs })
  shop.run({ type: 'deploy-attempt.put', appId: 'a', id: 'd', atMs, author: 'ci' })
  const findFailure = () => findRecentFailure(shop.state.openDeploys(shop.app()), atMs)?.deploy.id
  expect(findFailure()).toBe('d')
  shop.configure({ HOST: 'typo' })
  expect(findFailure()).toBeUndefined()
})

test('the records of 0.9.0 are the same releases before and after the upgrade', () => {
  using shop = openShop(12)
  const secret = { appId: 'a', fnId: 'old', atMs, set: { K: 'v1.value' }, unset: [] }
  for (const id of ['old', 'web']) shop.create(id, { deploy: markOf('1') })
  shop.run({ type: 'secrets.update', ...secret })
  shop.deploy('web', 'web:2', { deploy: markOf('2') })
  shop.deploy('web', 'web:failed', { deploy: markOf('3', { isAttempt: true }) })
  shop.deploy('web', 'web:4', { deploy: markOf('4') })
  shop.run({ type: 'fn.delete', id: 'old', deploy: markOf('4') })
  shop.configure({ A: 'deployed' }, { deploy: markOf('4') })
  shop.configure({ B: 'by-hand' })
  shop.deploy('web', 'web:failed', { deploy: markOf('5', { isAttempt: true }) })
  const expected = ['4 web:4 deployed by-hand', '2 old:1 web:2 by-hand', '1 old:1 web:1 by-hand']
  const sorted = () => shop.earlier().map(line => line.split(' ').sort().join())
  const read = () => [sorted(), shop.state.removedSecrets('old', 1).get('K')]
  const wanted = [expected.map(line => line.split(' ').sort().join()), 'v1.value']
  expect(read()).toEqual(wanted)
  // A node of 0.9.0 has none of these rows, and the members compare theirs.
  for (const table of ['releases', 'release_objects', 'open_deploys', 'secret_changes'])
    expect(shop.db.rows.all(`SELECT * FROM ${table}`)).toEqual([])
  shop.run({ type: 'cluster.version', version: 13 })
  expect(read()).toEqual(wanted)
  expect(shop.db.rows.all('SELECT * FROM deploy_changes')).toEqual([])
  shop.deploy('web', 'web:6', { deploy: markOf('6', { isComplete: true }) })
  expect([shop.state.releases(shop.app())[0]?.number, read()]).toEqual([6, wanted])
})

test('an app without records gets its present state as its first release', () => {
  using shop = openShop(12)
  shop.create('web')
  shop.run({ type: 'cluster.version', version: 13 })
  shop.configure({ A: 'typo' })
  expect(shop.earlier()).toEqual(['1 web:1'])
})
