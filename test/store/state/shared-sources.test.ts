import { expect, test } from 'bun:test'
import { join } from 'node:path'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { sharedSourcesSince } from '../../../src/store/state/kinds/triggers.ts'
import { RouteTable } from '../../../src/store/state/routing/routes.ts'
import { aFn, anApp, aTrigger, entryOf, temporaryDir } from '../sample.ts'

const taken = 'trigger-source-exists'

function storeOf(db: StateDb, version: number) {
  const run = (command: Command) => {
    const [outcome] = db.apply([entryOf(db.appliedIndex + 1, command)])
    return outcome?.ok === false ? outcome.code : 'ok'
  }
  const takes = (methods?: string) => (methods === undefined ? {} : { 'fnd.io/methods': methods })
  run({ type: 'cluster.version', version })
  run({ type: 'app.create', app: anApp('a') })
  return {
    run,
    create(id: string, methods?: string, source = '/items') {
      run({ type: 'fn.create', fn: aFn(id, 'a') })
      const trigger = aTrigger(id, 'a', id, { source, annotations: takes(methods) })
      return run({ type: 'trigger.create', trigger })
    },
    update: (id: string, methods: string, source = '/items') =>
      run({ type: 'trigger.update', id, atMs: 2, patch: { source, annotations: takes(methods) } }),
  }
}

test.each([
  ['["GET"]', '["POST","PUT"]', 'ok'],
  ['["GET","PUT"]', '["POST","PUT"]', taken],
  ['["GET"]', '["HEAD"]', taken],
  ['["HEAD"]', '["GET"]', taken],
  ['["GET"]', undefined, taken],
  [undefined, '["GET"]', taken],
  [undefined, undefined, taken],
  ['["GET"]', 'no JSON', taken],
])('%p and %p on one source: %s', (first, second, outcome) => {
  using db = new StateDb(':memory:')
  const { create } = storeOf(db, sharedSourcesSince)
  expect([create('1', first), create('2', second)]).toEqual(['ok', outcome])
})

test('updates follow the same rule, in any order of adding and removing', () => {
  using db = new StateDb(':memory:')
  const { run, create, update } = storeOf(db, sharedSourcesSince)
  create('1', '["GET"]')
  create('2', '["POST"]', '/other')
  expect([update('2', '["GET"]'), update('2', '["POST"]')]).toEqual([taken, 'ok'])
  expect([update('1', '""'), update('1', '["PUT"]')]).toEqual([taken, 'ok'])
  run({ type: 'trigger.delete', id: '1' })
  expect([create('3'), create('3', '["GET"]')]).toEqual([taken, 'ok'])
  expect([update('2', '""', '/other'), update('3', '""'), create('4')]).toEqual(['ok', 'ok', taken])
})

test('a source has one trigger while older nodes may be members', () => {
  using db = new StateDb(':memory:')
  const { run, create } = storeOf(db, sharedSourcesSince - 1)
  expect([create('1', '["GET"]'), create('2', '["POST"]')]).toEqual(['ok', taken])
  expect(db.rows.all('SELECT type FROM triggers')).toEqual([{ type: 'http' }])
  run({ type: 'cluster.version', version: sharedSourcesSince })
  expect(create('2', '["POST"]')).toBe('ok')
})

test('after a restart each method finds its function', () => {
  using dir = temporaryDir()
  const path = join(dir.path, 'state.db')
  {
    using before = new StateDb(path)
    const { create } = storeOf(before, sharedSourcesSince)
    create('1', '["GET"]')
    create('2', '["POST"]')
  }
  using db = new StateDb(path)
  const routes = new RouteTable(db.rows)
  const fnOf = (method: string) => routes.fnByPath(anApp('a'), method, '/items')?.route.fn.id
  expect(['GET', 'HEAD', 'POST', 'PUT'].map(fnOf)).toEqual(['1', '1', '2', undefined])
  expect(routes.triggerById('2')?.type).toBe('http')
})
