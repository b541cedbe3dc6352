import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import type { Fn } from '../../../src/model/objects.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { currentOf, versionsKept } from '../../../src/store/state/kinds/versions/versions.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { seeded } from '../../seed.ts'
import { aFn, anApp, entryOf } from '../sample.ts'

function withFn(db: StateDb) {
  const queries = queriesOf(db.rows)
  const run = (command: Command) => db.apply([entryOf(db.appliedIndex + 1, command)])[0]
  run({ type: 'app.create', app: anApp('a') })
  run({ type: 'fn.create', fn: aFn('f', 'a', { image: 'v1' }) })
  const fn = () => queries.fn('f') as Fn
  return { run, fn, versions: () => queries.versions(fn()) }
}

const at = { id: 'f', atMs: 1 }

test('versions keep their code, stay bounded, and share all calls', async () => {
  const step = fc.record({
    version: fc.option(fc.integer({ min: 1, max: 20 }), { freq: 2 }),
    percent: fc.constantFrom(0, 0, 30, 100),
  })
  const holds = fc.property(fc.array(step, { minLength: 40 }), steps => {
    using db = new StateDb(':memory:')
    const { run, fn, versions } = withFn(db)
    let [newest, current] = [1, 1]
    for (const { version, percent } of steps) {
      const isKnown = version === null || versions().some(one => one.number === version)
      const before = fn().updatedMs
      const outcome =
        version === null
          ? run({ type: 'fn.deploy', ...at, percent, patch: { image: `v${++newest}` } })
          : run({ type: 'fn.traffic', ...at, shares: [{ version, percent }] })
      if (isKnown && percent === 100) current = version ?? newest
      const all = versions()
      expect([outcome?.ok, fn().updatedMs > before]).toEqual([isKnown, isKnown])
      expect(currentOf(all).number).toBe(current)
      expect(all.map(one => one.content.image)).toEqual(all.map(one => `v${one.number}`))
      expect(currentOf(all).percent).toBeGreaterThanOrEqual(70)
      expect(all.length).toBeLessThanOrEqual(versionsKept + 3)
    }
  })
  await fc.assert(holds, seeded(25))
})

test('a rollback leaves schedules and keys as they are now', () => {
  using db = new StateDb(':memory:')
  const { run, fn } = withFn(db)
  const shared = { 'fnd.io/jwt-key': '"k"', 'fnd.io/schedule.x': '{}' }
  run({
    type: 'fn.deploy',
    ...at,
    patch: { annotations: { ...shared, 'fnd.io/concurrency': '2' } },
  })
  run({ type: 'fn.traffic', ...at, shares: [{ version: 1, percent: 100 }] })
  expect(fn().annotations).toEqual(shared)
})

test('an update makes no version while older nodes may be members', () => {
  using db = new StateDb(':memory:')
  const { run, versions } = withFn(db)
  expect(run({ type: 'fn.update', ...at, patch: { image: 'x' } })).toMatchObject({
    object: { updatedMs: 1 },
  })
  expect(versions()).toHaveLength(1)
  run({ type: 'cluster.version', version: 4 })
  run({ type: 'fn.update', ...at, patch: { image: 'y' } })
  expect(versions()).toHaveLength(2)
})

test.each([
  [5, [false, false, true, false]],
  [6, [true, true, true, false]],
])('at command version %d, an update reaches these versions: %j', (version, reached) => {
  using db = new StateDb(':memory:')
  const { run, versions } = withFn(db)
  run({ type: 'cluster.version', version })
  const deploy = (image: string, percent: number, config: Record<string, string>) =>
    run({ type: 'fn.deploy', ...at, percent, patch: { image, config } })
  deploy('v2', 100, { OWN: 'current', GONE: 'x' })
  deploy('v3', 0, { OWN: 'staged' })
  deploy('v4', 10, { OWN: 'canary' })
  const config = { OWN: 'current', GONE: '', HOST: 'new' }
  const annotations = { 'fnd.io/concurrency': '7', 'fnd.io/format': '"json"' }
  const patch = { config, emptyConfig: ['EMPTY'], memoryMb: 777, annotations }
  run({ type: 'fn.update', ...at, patch })
  const all = versions().map(one => one.content)
  expect(all.map(one => one.config.HOST === 'new')).toEqual(reached)
  expect(all.map(one => one.config.EMPTY === '')).toEqual(reached)
  expect(all.map(one => one.memoryMb === 777)).toEqual(reached)
  expect(all.map(one => one.annotations['fnd.io/concurrency'] === '7')).toEqual(reached)
  expect(all.map(one => one.config.OWN)).toEqual(['canary', 'staged', 'current', undefined])
  expect(all[0]?.config.GONE).toBe(version === 6 ? undefined : 'x')
  expect(all[0]?.annotations['fnd.io/format']).toBeUndefined()
})

test.each([
  ['fn.delete', 'f', 1],
  ['app.delete', 'a', 0],
] as const)('%s removes versions and secrets too', (type, id, left) => {
  using db = new StateDb(':memory:')
  const { run } = withFn(db)
  run({ type: 'fn.deploy', ...at, patch: { image: 'v2' } })
  for (const fnId of ['', 'f'])
    run({ type: 'secrets.update', appId: 'a', fnId, atMs: 1, set: { K: 's' }, unset: [] })
  const rows = () => db.rows.all('SELECT fn_id FROM versions UNION ALL SELECT fn_id FROM secrets')
  expect(rows()).toHaveLength(4)
  run({ type, id })
  expect(rows()).toHaveLength(left)
})

test.each([
  [7, 2, { 'fnd.io/health-path': '"/up"' }],
  [8, 1, {}],
])(
  'at command version %d, a rollback after a failed deploy goes to v%d',
  (version, target, annotations) => {
    using db = new StateDb(':memory:')
    const { run, fn, versions } = withFn(db)
    run({ type: 'cluster.version', version })
    const rollout = { id: 'r', atMs: 1, fnIds: ['f'] }
    run({
      type: 'fn.update',
      ...at,
      rollout,
      patch: { annotations: { 'fnd.io/health-path': '"/up"' } },
    })
    run({ type: 'fn.deploy', ...at, rollout, patch: { image: 'v2' } })
    run({ type: 'rollout.fail', fnId: 'f', id: 'r', failure: { node: 1, reason: 'exit code 1' } })
    run({ type: 'fn.deploy', ...at, rollout, patch: { image: 'v3' } })
    run({ type: 'rollout.finish', fnId: 'f', id: 'r' })
    expect(currentOf(versions()).previous).toBe(target)
    run({ type: 'fn.traffic', ...at, shares: [{ version: target, percent: 100 }] })
    expect(fn().annotations).toEqual(annotations)
  },
)

test('a canary has its own health check, which an update reaches', () => {
  using db = new StateDb(':memory:')
  const { run, versions } = withFn(db)
  run({ type: 'cluster.version', version: 8 })
  const path = { 'fnd.io/health-path': '"/up"' }
  const timeout = { 'fnd.io/start-timeout': '90' }
  run({ type: 'fn.deploy', ...at, percent: 10, patch: { image: 'v2', annotations: path } })
  run({ type: 'fn.update', ...at, patch: { annotations: timeout } })
  expect(versions().map(one => one.startSettings)).toEqual([{ ...path, ...timeout }, timeout])
})
