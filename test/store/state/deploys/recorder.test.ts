/**
 * Pins the JSON of the deploy records of 0.9.0. The upgrade converts these rows, and all replicas
 * must write the same bytes, so the names and the order of the fields are a stored format. Do not
 * edit an expected row to follow a rename. A new field needs a new command version.
 */

import { expect, test } from 'bun:test'
import type { DeployMark } from '../../../../src/model/deploys/mark.ts'
import type { App, Trigger } from '../../../../src/model/objects.ts'
import { mayBeCommand } from '../../../../src/store/state/command-shape.ts'
import type { Command } from '../../../../src/store/state/commands.ts'
import { StateDb } from '../../../../src/store/state/db.ts'
import type { DeployRecord, RecordedFn } from '../../../../src/store/state/deploys/records.ts'
import { text } from '../../../../src/store/state/rows.ts'
import { aFn, anApp, aTrigger, entryOf } from '../../sample.ts'

// The expected rows have no declared types, so an editor's rename of a field leaves them alone.
const times = { createdMs: 1000, updatedMs: 1000 }
const app = {
  id: 'a',
  name: 'shop',
  config: {},
  annotations: {},
  syslogUrl: '',
  shape: '',
  ...times,
}
const fn = {
  id: 'f',
  name: 'web',
  appId: 'a',
  image: 'web:1',
  memoryMb: 128,
  timeoutS: 30,
  idleTimeoutS: 30,
  config: {},
  annotations: {},
  shape: '',
  ...times,
}
const trigger = {
  id: 't',
  name: 'root',
  appId: 'a',
  fnId: 'f',
  type: 'http' as const,
  source: '/t',
  annotations: {},
  ...times,
}
const firstVersion = { fn, version: 1, servedVersion: 1, newestVersion: 1, canaryPercent: 0 }
const secondVersion = {
  fn: { ...fn, image: 'web:2', updatedMs: 2000 },
  version: 2,
  servedVersion: 1,
  newestVersion: 2,
  canaryPercent: 0,
}
const rollout = {
  id: 'r',
  atMs: 2000,
  previous: {
    image: 'web:1',
    memoryMb: 128,
    config: {},
    annotations: {},
    appConfig: {},
    syslogUrl: '',
    restarts: 0,
    redis: 'password',
    version: 1,
  },
}
const steps = { 1: 'start', 2: 'replace' } as const
const workers = { excused: ['mail.1'], areSwitched: true }
const failure = { node: 1, reason: 'exited', isSkipped: true }
const secretIds = ['value']
const record = {
  id: 'one',
  atMs: 2000,
  author: 'ci',
  commit: 'abc',
  files: ['compose.yaml'],
  profiles: ['debug'],
  snapshots: [{ volumeId: 'v', volume: 'shop/db', number: 3 }],
  isAttempt: true,
  hasJobs: true,
  number: 1,
  versions: { web: 1 },
  changed: [''],
}
const rollback = {
  id: 'back',
  atMs: 2000,
  author: 'ci',
  undoes: 1,
  undoesFrom: 1,
  number: 2,
  versions: { web: 1 },
  changed: [],
}
const laterFields = { hasFailed: true, undoneBy: 2, isExpired: true } as const

/** Makes every field required, at any depth. */
type Complete<T> = { readonly [K in keyof T]-?: Complete<Exclude<T[K], undefined>> }

// The compiler refuses these lines if a stored type has a field that no expected row has.
app satisfies Complete<App>
trigger satisfies Complete<Trigger>
const recordFields = { ...rollback, ...record, ...laterFields }
recordFields satisfies Complete<Omit<DeployRecord, 'isComplete'>>
const fnFields = { ...firstVersion, secretIds, rollout: { ...rollout, steps, workers, failure } }
fnFields satisfies Complete<RecordedFn>

function markOf(id: string, fields: Partial<DeployMark> = {}): DeployMark {
  return { appName: 'shop', id, atMs: 2000, ageMs: 0, author: 'ci', ...fields }
}

function openShop() {
  const db = new StateDb(':memory:')
  const run = (command: Command) =>
    expect(db.apply([entryOf(db.appliedIndex + 1, command)])[0]).toMatchObject({ ok: true })
  const expectRows = (column: string, source: string, rows: readonly object[]) =>
    expect(db.rows.all(`SELECT * FROM ${source}`).map(row => text(row, column))).toEqual(
      rows.map(row => JSON.stringify(row)),
    )
  run({ type: 'cluster.version', version: 12 })
  run({ type: 'app.create', app: anApp('a', { name: 'shop' }) })
  return {
    run,
    expectRecords: (...rows: object[]) =>
      expectRows('record', 'deploy_records ORDER BY number', rows),
    expectChanges: (...rows: object[]) =>
      expectRows('change', 'deploy_changes ORDER BY record_id, kind', rows),
    [Symbol.dispose]: () => db[Symbol.dispose](),
  }
}

const createFn = { type: 'fn.create', fn: aFn('f', 'a', { name: 'web', image: 'web:1' }) } as const

test('a record keeps its format when its deploy fails, is undone, and expires', () => {
  using shop = openShop()
  shop.run(createFn)
  const deploy = markOf('one', {
    commit: 'abc',
    files: ['compose.yaml'],
    profiles: ['debug'],
    snapshots: [{ volumeId: 'v', volume: 'shop/db', number: 3 }],
    isAttempt: true,
    hasJobs: true,
  })
  shop.run({ type: 'app.update', id: 'a', atMs: 2000, patch: { config: { A: '1' } }, deploy })
  shop.expectRecords(record)
  shop.expectChanges({ before: app, after: { ...app, config: { A: '1' }, updatedMs: 2000 } })

  // A later command of the same deploy takes these fields over from the stored record.
  shop.run({ type: 'deploy.record', deploy: markOf('one') })
  shop.expectRecords(record)

  const { hasFailed, undoneBy, isExpired } = laterFields
  shop.run({ type: 'deploy-attempt.put', appId: 'a', id: 'one', atMs: 2000, author: 'ci' })
  shop.run({ type: 'deploy.record', deploy: markOf('back', { undoes: 1, undoesFrom: 1 }) })
  shop.expectRecords({ ...record, hasFailed, undoneBy }, rollback)

  const patch = { annotations: { 'fnd.io/restoring': 'true' } }
  shop.run({ type: 'app.update', id: 'a', atMs: 3000, patch })
  const { isAttempt: _attempt, snapshots: _snapshots, ...kept } = record
  shop.expectRecords({ ...kept, isExpired })
})

test('the format of a function and a trigger that one deploy creates, and another deletes', () => {
  using shop = openShop()
  const commands = [
    createFn,
    { type: 'secrets.update', appId: 'a', fnId: 'f', atMs: 1000, set: { K: '1.value' }, unset: [] },
    { type: 'trigger.create', trigger: aTrigger('t', 'a', 'f', { name: 'root' }) },
  ] as const
  shop.run({ type: 'batch', commands, deploy: markOf('one') })
  shop.run({ type: 'fn.delete', id: 'f', deploy: markOf('two') })
  shop.expectChanges(
    { after: { ...firstVersion, secretIds } },
    { after: trigger },
    { before: firstVersion },
    { before: trigger },
  )
})

test.each([
  ['is under way', { ...rollout, steps, workers }],
  ['has failed', { ...rollout, steps: {}, failure }],
])('the format of a function whose rollout %s', (_, stored) => {
  using shop = openShop()
  shop.run(createFn)
  shop.run({ type: 'redis.enable', appId: 'a', atMs: 1000, sealed: '1.password', generation: 'g' })
  const start = { id: 'r', atMs: 2000, fnIds: ['f'] }
  shop.run({ type: 'fn.deploy', id: 'f', atMs: 2000, patch: { image: 'web:2' }, rollout: start })
  const own = { fnId: 'f', id: 'r' }
  shop.run({ type: 'rollout.step', ...own, node: 1, step: 'start' })
  shop.run({ type: 'rollout.step', ...own, node: 2, step: 'replace' })
  shop.run({ type: 'rollout.workers', ...own, excused: ['mail.1'], areSwitched: true })
  if ('failure' in stored) {
    shop.run({
      type: 'rollout.fail',
      ...own,
      failure: { node: 1, reason: 'exited', isSkipped: true },
    })
  }
  shop.run({ type: 'fn.delete', id: 'f', deploy: markOf('one') })
  shop.expectChanges({ before: { ...secondVersion, rollout: stored } })
})

// The recorder copies these fields unread, so the rows above would have them even after a rename.
test('commands still define each stored field that comes from them', () => {
  const {
    number: _number,
    versions: _versions,
    changed: _changed,
    ...marked
  } = {
    ...record,
    ...rollback,
  }
  const deploy = { ...markOf('one'), ...marked }
  const [snapshot] = record.snapshots
  const withMark = (fields: object) => ({ type: 'deploy.record', deploy: { ...deploy, ...fields } })
  const withSnapshot = (fields: object) => withMark({ snapshots: [{ ...snapshot, ...fields }] })
  const withFailure = (fields: object) => ({
    type: 'rollout.fail',
    fnId: 'f',
    id: 'r',
    failure: { ...failure, ...fields },
  })
  for (const [stored, commandWith] of [
    [marked, withMark],
    [{ ...snapshot }, withSnapshot],
    [failure, withFailure],
  ] as const) {
    expect(mayBeCommand(commandWith({}))).toBe(true)
    const isUnchecked = (field: string) => mayBeCommand(commandWith({ [field]: { wrong: 'type' } }))
    expect(Object.keys(stored).filter(isUnchecked)).toEqual([])
  }
})
