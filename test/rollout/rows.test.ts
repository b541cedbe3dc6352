import { expect, test } from 'bun:test'
import { systemClock } from '../../src/base/time/clock.ts'
import { resealAll } from '../../src/keys/reseal.ts'
import { isFinished } from '../../src/model/services/finished.ts'
import { SecretBox } from '../../src/store/secrets.ts'
import { commandVersion } from '../../src/store/state/codec.ts'
import type { Command } from '../../src/store/state/commands.ts'
import { StateDb } from '../../src/store/state/db.ts'
import { ownerOfSecret } from '../../src/store/state/kinds/secrets/secrets.ts'
import { versionsKept } from '../../src/store/state/kinds/versions/versions.ts'
import { queriesOf } from '../../src/store/state/kinds.ts'
import { aFn, anApp, entryOf } from '../store/sample.ts'

const scope = { appId: 'a', fnId: 'f' }
const failure = { node: 1, reason: 'it exits' }
const superseded = { ok: false, code: 'rollout-superseded' }

function withFn() {
  const db = new StateDb(':memory:')
  const run = (command: Command) => db.apply([entryOf(db.appliedIndex + 1, command)])[0]
  run({ type: 'cluster.version', version: commandVersion })
  run({ type: 'app.create', app: anApp('a') })
  run({ type: 'fn.create', fn: aFn('f', 'a', { image: 'served' }) })
  const rollOut = (id: string, command: Command) =>
    run({ ...command, rollout: { id, atMs: 1, fnIds: ['f'] } })
  const deploy = (image: string) =>
    rollOut(image, { type: 'fn.deploy', id: 'f', atMs: 1, patch: { image } })
  const queries = queriesOf(db.rows)
  return { db, queries, run, rollOut, deploy, [Symbol.dispose]: () => db[Symbol.dispose]() }
}

function setSecret(sealed: string): Command {
  return { type: 'secrets.update', ...scope, atMs: 1, set: { KEY: sealed }, unset: [] }
}

test('the served secrets outlast further changes and a rotation of the key', async () => {
  using state = withFn()
  const { queries, run, rollOut } = state
  const keyOf = (generation: number) => ({
    bytes: Buffer.alloc(32, generation),
    generation,
    signsFromMs: 0,
  })
  const owner = ownerOfSecret(scope, 'KEY')
  const set = (value: string) => setSecret(SecretBox.of([keyOf(0)]).seal(value, owner))
  run(set('served'))
  rollOut('r1', set('second'))
  rollOut('r2', set('third'))
  run({ type: 'secrets-key.rotate', generation: 1, wrapped: 'w' })
  const replicated = { ...queries, propose: async (command: Command) => run(command) }
  const { signal } = new AbortController()
  const secrets = SecretBox.of([keyOf(0), keyOf(1)])
  await resealAll({ clock: systemClock, state: replicated as never, secrets }, 1, signal)
  const values = [...queries.previousSecrets('f'), ...queries.secretsFor('a', 'f')].map(
    ({ sealed }) => SecretBox.of([keyOf(1)]).open(sealed, owner),
  )
  expect(values).toEqual(['served', 'third'])
})

test('failed deploys never push the served version out', () => {
  using state = withFn()
  for (let count = 0; count < versionsKept + 3; count += 1) {
    state.deploy(`v${count}`)
    state.run({ type: 'rollout.fail', fnId: 'f', id: `v${count}`, failure })
  }
  const images = state.queries
    .versions(state.queries.fn('f') ?? aFn('f', 'a'))
    .map(({ content }) => content.image)
  expect(images.slice(versionsKept)).toEqual(['served'])
  expect(state.queries.rollout('f')?.previous.image).toBe('served')
})

test('a decision is refused after a further change, and after a failure', () => {
  using state = withFn()
  const { queries, run, deploy } = state
  deploy('v1')
  deploy('v2')
  expect(run({ type: 'rollout.finish', fnId: 'f', id: 'v1' })).toMatchObject(superseded)
  expect(run({ type: 'rollout.fail', fnId: 'f', id: 'v2', failure })?.ok).toBe(true)
  expect(run({ type: 'rollout.finish', fnId: 'f', id: 'v2' })).toMatchObject(superseded)
  expect(queries.rollout('f')).toMatchObject({ id: 'v2', failure })
})

test('deleting the function removes its rows', () => {
  using state = withFn()
  const counts = () =>
    ['rollouts', 'rollout_secrets', 'restarts'].map(
      table => state.db.rows.all(`SELECT * FROM ${table}`).length,
    )
  state.run(setSecret('v1.secret'))
  state.rollOut('r', { type: 'fn.restart', id: 'f', atMs: 1, stopsFirst: false })
  expect(counts()).toEqual([1, 1, 1])
  state.run({ type: 'fn.delete', id: 'f' })
  expect(counts()).toEqual([0, 0, 0])
})

const finish = { type: 'service.finish', fnId: 'f', atMs: 7, revision: 1, restarts: 0 } as const

test('a finish ends its own rollout, and is refused for an earlier run', () => {
  using state = withFn()
  const { queries, run, deploy } = state
  deploy('v2')
  const own = { ...finish, revision: queries.fn('f')?.updatedMs ?? 0, rolloutId: 'v2' }
  for (const stale of [{ rolloutId: 'v1' }, { restarts: 1 }, { revision: 0 }])
    expect(run({ ...own, ...stale })).toMatchObject(superseded)
  expect(isFinished(queries.fn('f'))).toBe(false)
  run(own)
  expect([isFinished(queries.fn('f')), queries.rollout('f')]).toEqual([true, undefined])
})

const update = { type: 'fn.update', id: 'f', atMs: 9 } as const

test.each<[string, Command, boolean]>([
  ['config', { ...update, patch: { config: { A: '1' } } }, false],
  ['a secret', setSecret('v1.secret'), false],
  ['an image', { ...update, patch: { image: 'other' } }, true],
  ['a policy', { ...update, patch: { annotations: { 'fnd.io/restart': '"always"' } } }, true],
  ['an unchanged deploy', { ...update, type: 'fn.deploy', patch: {} }, true],
  ['a restart', { type: 'fn.restart', id: 'f', atMs: 9, stopsFirst: false }, true],
])('whether a finished service runs again after %s', (_, command, runsAgain) => {
  using state = withFn()
  const { queries, run, rollOut } = state
  run({ ...finish, revision: queries.fn('f')?.updatedMs ?? 0 })
  expect(rollOut('r', command)?.ok).toBe(true)
  expect(isFinished(queries.fn('f'))).toBe(!runsAgain)
  expect(queries.restarts('f') > 0).toBe(runsAgain)
  expect(queries.rollout('f')).toBeUndefined()
})
