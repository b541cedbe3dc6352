import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { salvageState } from '../../../src/store/damage/salvage-state.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { aFn, anApp, entryOf, temporaryDir } from '../sample.ts'

function prepare(name: string, fnId: string, unset: string[] = []): Command {
  const set = unset.length === 0 ? { K: 's' } : {}
  return { type: 'secrets.prepare', appId: 'a', name, fnId, atMs: 1, set, unset }
}

const create = (name: string, id: string): Command => ({
  type: 'fn.create',
  fn: aFn(id, 'a', { name }),
})

/** The app `a` has the function `old`, and a secret for `web` under the id `w`. */
function withPending(db: StateDb) {
  const run = (command: Command) => {
    const [outcome] = db.apply([entryOf(db.appliedIndex + 1, command)])
    return outcome?.ok ? 'ok' : outcome?.code
  }
  run({ type: 'app.create', app: anApp('a') })
  run(create('old', 'o'))
  expect(run(prepare('web', 'w'))).toBe('ok')
  return { run, ...queriesOf(db.rows) }
}

test('a function that is created under the reserved id has the secrets, and no other has', () => {
  using db = new StateDb(':memory:')
  const { run, pendingFns, secretsFor } = withPending(db)
  expect(run(create('web', 'w'))).toBe('ok')
  expect(['w', 'o'].map(id => secretsFor('a', id).length)).toEqual([1, 0])
  expect(pendingFns('a')).toEqual([])
})

test.each([
  ['a function with the name and another id', create('web', 'x')],
  ['a function with the id and another name', create('api', 'w')],
  ['a second id for the name', prepare('web', 'x')],
  ['a second name for the id', prepare('api', 'w')],
  ['the name of a function', prepare('old', 'x')],
  ['the id of a function', prepare('api', 'o')],
])('%s is a conflict', (_, command) => {
  using db = new StateDb(':memory:')
  const { run, pendingFns } = withPending(db)
  expect(run(command)).toBe('pending-secrets-conflict')
  expect(pendingFns('a')).toEqual([{ appId: 'a', name: 'web', fnId: 'w' }])
})

test.each<[string, Command]>([
  ['its last secret', prepare('web', 'w', ['K'])],
  ['its app', { type: 'app.delete', id: 'a' }],
])('the reservation goes with %s', (_, command) => {
  using db = new StateDb(':memory:')
  expect(withPending(db).run(command)).toBe('ok')
  expect(db.rows.all('SELECT name FROM pending_fns UNION SELECT name FROM secrets')).toEqual([])
})

test('an app has at most 100 reservations', () => {
  using db = new StateDb(':memory:')
  const { run } = withPending(db)
  const outcomes = Array.from({ length: 100 }, (_, at) => run(prepare(`n${at}`, `i${at}`)))
  expect(outcomes).toEqual([...Array(99).fill('ok'), 'pending-secrets-too-many'])
  expect(run(prepare('web', 'w'))).toBe('ok')
})

test('a recovery does not take the secrets for orphans', () => {
  using dir = temporaryDir()
  const path = join(dir.path, 'state.db')
  {
    using db = new StateDb(path)
    withPending(db)
  }
  salvageState(path)
  using salvaged = new StateDb(path)
  expect(queriesOf(salvaged.rows).secretsFor('a', 'w')).toHaveLength(1)
})
