import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { commandVersion } from '../../../src/store/state/codec.ts'
import type { Command, ObjectCommand } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { contentOf } from '../../../src/store/state/kinds/versions/versions.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { RouteTable } from '../../../src/store/state/routing/routes.ts'
import { type AppState, transitionsOf } from '../../../src/store/state/transition.ts'
import { seeded } from '../../seed.ts'
import { aFn, anApp, entryOf } from '../sample.ts'

const atMs = 1
const id = fc.constantFrom('f', 'g')
const config = fc.dictionary(fc.constantFrom('A', 'B'), fc.constantFrom('', '1', '2'))
const annotations = fc.dictionary(
  fc.constantFrom('fnd.io/volumes', 'fnd.io/concurrency', 'fnd.io/start-timeout'),
  fc.constantFrom('""', '2', '3'),
)
const patch = fc.record(
  { config, annotations, image: fc.constantFrom('x', 'y', 'z'), memoryMb: fc.constantFrom(1, 2) },
  { requiredKeys: [] },
)
const percent = fc.constantFrom(30, 100)
const objectStep = fc.oneof(
  config.map((config): ObjectCommand => ({ type: 'app.update', id: 'a', atMs, patch: { config } })),
  id.map((id): ObjectCommand => ({ type: 'fn.create', fn: aFn(id, 'a') })),
  fc.constant<ObjectCommand>({ type: 'fn.delete', id: 'g' }),
  fc.record({ id, patch }).map((one): ObjectCommand => ({ type: 'fn.update', atMs, ...one })),
  fc
    .record({ id, patch, percent })
    .map((one): ObjectCommand => ({ type: 'fn.deploy', atMs, ...one })),
)
const command = fc.oneof(
  { arbitrary: objectStep, weight: 4 },
  // No route changes the content of one function twice in a batch.
  fc
    .uniqueArray(objectStep, { selector: one => ('fn' in one ? one.fn.id : Object(one).id) })
    .map((commands): Command => ({ type: 'batch', commands })),
  fc
    .tuple(id, fc.record({ version: fc.integer({ min: 1, max: 4 }), percent }))
    .map(([id, share]): Command => ({ type: 'fn.traffic', id, atMs, shares: [share] })),
  fc.tuple(fc.constantFrom('', 'f'), config, fc.subarray(['A'])).map(
    ([fnId, set, unset]): Command => ({
      type: 'secrets.update',
      appId: 'a',
      fnId,
      atMs,
      set,
      unset,
    }),
  ),
  fc.constantFrom<Command>(
    { type: 'redis.enable', appId: 'a', atMs, sealed: 'x', generation: 'g' },
    { type: 'redis.disable', appId: 'a', atMs },
  ),
)

function summaryOf(state: AppState | undefined) {
  const fns = Array.from(state?.fns ?? [], ([id, { app, fn, canaries }]) => [
    id,
    [app.config, fn.annotations, contentOf(fn), canaries().map(contentOf), state?.secretsOf(id)],
  ])
  return [state?.app.config, state?.hasRedis(), state?.secretsOf(''), Object.fromEntries(fns)]
}

test('the predicted state is the one that applying the command leaves', async () => {
  const holds = fc.property(fc.array(command, { minLength: 30 }), commands => {
    using db = new StateDb(':memory:')
    const stored = { routes: new RouteTable(db.rows), state: queriesOf(db.rows) }
    db.onChanges(changes => stored.routes.update(changes))
    const run = (one: Command) => db.apply([entryOf(db.appliedIndex + 1, one)])[0]
    run({ type: 'cluster.version', version: commandVersion })
    run({ type: 'app.create', app: anApp('a') })
    for (const one of commands) {
      const [transition] = transitionsOf(stored, one)
      const predicted = summaryOf(transition?.after)
      if (!run(one)?.ok || transition === undefined) continue
      const [now] = transitionsOf(stored, { type: 'app.delete', id: 'a' })
      expect(predicted).toEqual(summaryOf(now?.before))
    }
  })
  await fc.assert(holds, seeded(15))
})
