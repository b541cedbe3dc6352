import { expect, test } from 'bun:test'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { aFn, anApp, entryOf } from '../sample.ts'

test('deleted functions are remembered, once every node does so', () => {
  using db = new StateDb(':memory:')
  const run = (command: Command) => db.apply([entryOf(db.appliedIndex + 1, command)])
  const kept = { 'fnd.io/keep-failed': '"30d"' }
  const annotations = { 'fnd.io/jwt-key': '"secret"', ...kept }
  run({ type: 'cluster.version', version: 5 })
  run({ type: 'app.create', app: anApp('a', { name: 'shop' }) })
  for (const id of 'fgh') run({ type: 'fn.create', fn: aFn(id, 'a', { name: id, annotations }) })
  run({ type: 'fn.delete', id: 'f' })
  run({ type: 'cluster.version', version: 6 })
  run({ type: 'fn.delete', id: 'g' })
  run({ type: 'app.delete', id: 'a' })
  expect([...'fgh'].map(queriesOf(db.rows).deletedFn)).toEqual([
    undefined,
    { appName: 'shop', name: 'g', annotations: kept },
    { appName: 'shop', name: 'h', annotations: kept },
  ])
})
