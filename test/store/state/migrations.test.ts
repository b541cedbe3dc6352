import { expect, test } from 'bun:test'
import { instanceIdentityOf } from '../../../src/model/deploys/rollout.ts'
import type { Annotations, Fn } from '../../../src/model/objects.ts'
import { hasOpenInvoke } from '../../../src/model/routing/open-invoke.ts'
import { nextStarts } from '../../../src/model/schedules/cron.ts'
import { isClosedToVisitors, refusesVisitors } from '../../../src/model/services/visitors.ts'
import { settingError } from '../../../src/model/settings/settings.ts'
import type { Change } from '../../../src/store/state/applied.ts'
import { ownCommandVersion } from '../../../src/store/state/codec.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { contentOf } from '../../../src/store/state/kinds/versions/versions.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { raiseClusterVersion } from '../../../src/store/state/migrate.ts'
import { type Migration, unlessSet } from '../../../src/store/state/migrations.ts'
import { RouteTable } from '../../../src/store/state/routing/routes.ts'
import { aFn, anApp, aTrigger, entryOf } from '../sample.ts'

const samples: readonly Migration[] = [
  { version: 12, app: () => ({ 'test/earlier': 'true' }) },
  { version: 13, app: app => unlessSet(app, { 'test/open': 'true' }) },
  { version: 13, fn: (_fn, _app, triggers) => ({ 'test/triggers': String(triggers.length) }) },
  { version: 14, app: () => ({ 'test/later': 'true' }) },
]

/** A cluster at version 12, with a deploy that changed `web` and removed `old`. */
function openShop() {
  const db = new StateDb(':memory:')
  const run = (command: Command): void => {
    expect(db.apply([entryOf(db.appliedIndex + 1, command)])[0]?.ok).toBe(true)
    db.settle()
  }
  run({ type: 'cluster.version', version: 12 })
  run({ type: 'app.create', app: anApp('A', { name: 'shop' }) })
  run({ type: 'app.create', app: anApp('B', { annotations: { 'test/open': 'false' } }) })
  run({ type: 'fn.create', fn: aFn('web', 'A') })
  run({ type: 'fn.create', fn: aFn('old', 'A') })
  run({ type: 'trigger.create', trigger: aTrigger('T', 'A', 'old') })
  run({
    type: 'batch',
    commands: [
      { type: 'app.update', id: 'A', atMs: 5000, patch: { config: { MODE: 'new' } } },
      { type: 'fn.deploy', id: 'web', atMs: 5000, patch: { image: 'web:2' } },
      { type: 'fn.delete', id: 'old' },
    ],
    rollout: { id: 'R', atMs: 5000, fnIds: ['web'] },
    deploy: { appName: 'shop', id: 'D', atMs: 5000, ageMs: 0, author: 'admin' },
  })
  const migrate = (): Change[] => {
    let changes: Change[] = []
    db.amend(tx => {
      changes = raiseClusterVersion(tx, 13, samples)
    })
    return changes
  }
  return {
    db,
    run,
    migrate,
    state: queriesOf(db.rows),
    [Symbol.dispose]: () => db[Symbol.dispose](),
  }
}

test('the migrations between two versions run once, and change nothing but annotations', () => {
  using shop = openShop()
  const { state, db } = shop
  const damaged: unknown[] = []
  db.onDamage(row => damaged.push(row))
  const [app, fn] = [state.app('A'), state.fn('web')]
  const history = () => ['versions', 'restarts'].map(name => db.rows.all(`SELECT * FROM ${name}`))
  const before = history()
  shop.migrate()
  expect<unknown>(state.app('A')).toEqual({ ...app, annotations: { 'test/open': 'true' } })
  expect<unknown>(state.fn('web')).toEqual({ ...fn, annotations: { 'test/triggers': '0' } })
  expect(state.app('B')?.annotations).toEqual({ 'test/open': 'false' })
  expect(state.rollout('web')?.previous.annotations).toEqual({ 'test/triggers': '0' })
  expect(history()).toEqual(before)
  expect(damaged).toEqual([])
  expect(shop.migrate()).toEqual([])
})

test('what a rollback would bring back is migrated too', () => {
  using shop = openShop()
  shop.migrate()
  const { app, fns } = shop.state.releaseContent(anApp('A'), 0)
  expect([app.config, app.annotations]).toEqual([{}, { 'test/open': 'true' }])
  expect(fns.map(({ fn }) => [fn.id, fn.annotations])).toEqual([
    ['old', { 'test/triggers': '1' }],
    ['web', { 'test/triggers': '0' }],
  ])
  shop.run({ type: 'fn.traffic', id: 'web', atMs: 6000, shares: [{ version: 1, percent: 100 }] })
  expect(shop.state.fn('web')?.annotations).toEqual({ 'test/triggers': '0' })
})

test.each(['an entry', 'a snapshot'])('routes get the rows with the version, by %s', way => {
  using shop = openShop()
  const routes = new RouteTable(shop.db.rows)
  const view = () => [routes.clusterVersion, routes.fnById('web')?.app.annotations['test/open']]
  const seen: unknown[] = []
  routes.onChange(() => seen.push(view()))
  const changes = shop.migrate()
  if (way === 'an entry') routes.update(changes)
  else {
    for (const _ of routes.reset(shop.db.rows))
      expect(view()).toEqual(seen.length === 0 ? [12, undefined] : [13, 'true'])
  }
  expect(seen).toEqual([[13, 'true']])
})

test('a row that cannot be read does not block the upgrade', () => {
  using shop = openShop()
  shop.db.amend(tx => tx.run(`UPDATE apps SET annotations = '{"' WHERE id = 'B'`))
  shop.migrate()
  expect(shop.db.clusterVersion).toBe(13)
  expect(shop.state.app('A')?.annotations).toEqual({ 'test/open': 'true' })
})

test('the real migrations write valid settings, and replace no instance', () => {
  using shop = openShop()
  const routes = new RouteTable(shop.db.rows)
  shop.db.onChanges(changes => routes.update(changes))
  const before = routes.fnById('web')
  shop.run({ type: 'cluster.version', version: ownCommandVersion })
  const after = routes.fnById('web')
  if (before === undefined || after === undefined) throw new Error('web has no route')
  expect(routes.clusterVersion).toBe(ownCommandVersion)
  expect(instanceIdentityOf(after)).toBe(instanceIdentityOf(before))
  expect(contentOf(after.fn)).toEqual(contentOf(before.fn))
  for (const kind of ['app', 'fn'] as const) {
    for (const [key, value] of Object.entries(after[kind].annotations))
      expect(settingError(kind, key, value)).toBeUndefined()
  }
})

test.each<[string, Partial<Fn>, boolean]>([
  ["Fn's API", { image: 'hello:1' }, true],
  ['a deploy of code', { image: 'bundle:a' }, false],
  ['a deploy of an image', { annotations: { 'fnd.io/digest': '"sha256:a"' } }, false],
  ['API v1', { annotations: { 'fnd.io/route': '"/a"' } }, false],
])(
  'whether /invoke is open is the same before and after, for a function of %s',
  (_, fields, isOpen) => {
    using shop = openShop()
    shop.run({ type: 'fn.create', fn: aFn('new', 'A', fields) })
    const read = () => hasOpenInvoke(shop.state.fn('new') as Fn, shop.db.clusterVersion)
    expect(read()).toBe(isOpen)
    shop.run({ type: 'cluster.version', version: 13 })
    expect(read()).toBe(isOpen)
  },
)

/** Returns the annotations that a function of the last release has after the upgrade. */
function migrated(annotations: Annotations): Annotations | undefined {
  using shop = openShop()
  shop.run({ type: 'fn.create', fn: aFn('new', 'A', { image: 'bundle:a', annotations }) })
  shop.run({ type: 'cluster.version', version: 13 })
  return shop.state.fn('new')?.annotations
}

test('the markers of Compose go, and the settings that they explained stay', () => {
  const kept = { 'fnd-deploy/unused-hostname': '"rabbit"', 'fnd.io/restart': '"always"' }
  const markers = { 'fnd-deploy/inherited-restart': 'true', 'fnd-deploy/open-keys': 'true' }
  expect(migrated({ ...kept, ...markers })).toEqual(kept)
})

test('the marker of service names goes', () => {
  using shop = openShop()
  const annotations = { 'fnd.io/service-names': 'true' }
  shop.run({ type: 'app.create', app: anApp('C', { annotations }) })
  shop.run({ type: 'cluster.version', version: 13 })
  expect(shop.state.app('C')?.annotations).toEqual({ 'fnd.io/allow-host': '"all"' })
})

const portTwice = { 'fnd.io/port': '9200', 'fnd.io/tcp': '"9200"' }
const published = { 'fnd.io/port': '22', 'fnd.io/publish': '"2222:22"' }
const anyPort = { ...portTwice, 'fnd.io/any-port': 'true', 'fnd.io/commands': '{"web":""}' }

test.each<[string, Annotations, Annotations]>([
  ['a closed port', portTwice, { ...portTwice, 'fnd.io/tcp-only': 'true' }],
  ['a shared port', { ...portTwice, 'fnd-deploy/shared-port': 'true' }, portTwice],
  ['a closed, published port', published, { ...published, 'fnd.io/tcp-only': 'true' }],
  ['any port', anyPort, { ...anyPort, 'fnd-deploy/discards-image-volumes': 'true' }],
  ['only a private port', { 'fnd.io/tcp': '"9200"' }, { 'fnd.io/tcp': '"9200"' }],
])('a service with %s refuses visitors as it did before', (_, annotations, expected) => {
  expect(migrated(annotations)).toEqual(expected)
  expect(refusesVisitors({ annotations: expected }, 13)).toBe(refusesVisitors({ annotations }, 12))
})

test('a port stays closed when an earlier version brings it back', () => {
  using shop = openShop()
  shop.run({ type: 'fn.create', fn: aFn('db', 'A', { annotations: portTwice }) })
  const patch = { annotations: { 'fnd.io/port': '80' } }
  shop.run({ type: 'fn.deploy', id: 'db', atMs: 6000, patch })
  shop.run({ type: 'cluster.version', version: 13 })
  const refuses = () => refusesVisitors(shop.state.fn('db') as Fn, 13)
  expect(refuses()).toBe(false)
  shop.run({ type: 'fn.traffic', id: 'db', atMs: 7000, shares: [{ version: 1, percent: 100 }] })
  expect(refuses()).toBe(true)
})

test('a port stays closed while its version serves in a rollout', () => {
  using shop = openShop()
  shop.run({ type: 'fn.create', fn: aFn('db', 'A', { annotations: portTwice }) })
  const patch = { annotations: { 'fnd.io/tcp': '""' } }
  shop.run({
    type: 'batch',
    commands: [{ type: 'fn.update', id: 'db', atMs: 6000, patch }],
    rollout: { id: 'S', atMs: 6000, fnIds: ['db'] },
  })
  shop.run({ type: 'cluster.version', version: 13 })
  expect(shop.state.fn('db')?.annotations['fnd.io/tcp-only']).toBeUndefined()
  expect(isClosedToVisitors(new RouteTable(shop.db.rows).fnById('db'), 13)).toBe(true)
})

test.each([
  ['0 9 * * ? *', '0 9 * * * *'],
  ['0/5 9 ? * 2 *', '0/5 9 * * 2 *'],
  ['0 0 9 ? * MON', '0 0 9 ? * MON'],
  ['0 9 ? * 1', '0 9 ? * 1'],
])('the schedule %s becomes %s, which is valid and has the same times', (before, after) => {
  const key = 'fnd.io/schedule.report'
  const textOf = (cron: string) => `{"cron":"${cron}","body":{"id":9007199254740993}}`
  expect(migrated({ [key]: textOf(before) })).toEqual({ [key]: textOf(after) })
  expect(settingError('fn', key, textOf(after))).toBeUndefined()
  const startsOf = (cron: string) => nextStarts({ cron, zone: 'UTC' }, 0, 50)
  expect(startsOf(after)).toEqual(startsOf(before))
})

test('a Compose service keeps its container, unless it is a job', () => {
  const compose = {
    ...anyPort,
    'fnd.io/port-variable': 'false',
    'fnd.io/keep-image-volumes': 'true',
  }
  expect(migrated(compose)).toEqual({ ...compose, 'fnd.io/keep-container': 'true' })
  const job = { ...compose, 'fnd.io/run-once': 'true' }
  expect(migrated(job)).not.toContainKey('fnd.io/keep-container')
})
