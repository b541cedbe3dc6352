import { expect, test } from 'bun:test'
import { decodeEntry, encodeEntry } from '../../../src/store/queue/entry.ts'
import { encodeCommand } from '../../../src/store/state/codec.ts'
import { mayBeCommand } from '../../../src/store/state/command-shape.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import type { Audit } from '../../../src/store/state/kinds/access/audit.ts'
import { dayMs } from '../../../src/store/state/kinds/access/audit-retention.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { hashOfRows } from '../../../src/store/state/sums.ts'
import { aFn, anApp, aToken } from '../sample.ts'

const anAudit = (changes: Partial<Audit> = {}): Audit => ({
  ...{ atMs: 1, actor: 'ci', address: '', nodeId: 1, action: 'x', app: '', object: '' },
  ...{ summary: '', recordsMax: 100, daysMax: 1, ...changes },
})
const everything = {
  actor: '',
  app: '',
  object: '',
  action: '',
  sinceMs: 0,
  untilMs: Number.MAX_SAFE_INTEGER,
}

function open() {
  const db = new StateDb(':memory:')
  const state = queriesOf(db.rows)
  const append = (bytes: Uint8Array) =>
    db.apply([{ index: db.appliedIndex + 1, term: 1, kind: 'normal', bytes }])[0]
  const apply = (command: Command) => append(encodeCommand(command, 6))
  apply({ type: 'cluster.version', version: 6 })
  const seqs = () => state.auditPage(everything, 1e9, 1000).records.map(({ seq }) => seq)
  return { db, state, append, apply, seqs, [Symbol.dispose]: () => db[Symbol.dispose]() }
}

test('a change is refused where it is ordered after its token was revoked or has expired', () => {
  using log = open()
  const create = (id: string, atMs: number) =>
    log.apply({ type: 'app.create', app: anApp(id), audit: anAudit({ tokenId: 'i', atMs }) })
  log.apply({ type: 'token.create', token: { ...aToken, expiresMs: 10 } })
  expect(create('a', 9)?.ok).toBe(true)
  expect(create('b', 10)).toEqual({ ok: false, code: 'token-invalid' })
  log.apply({ type: 'token.delete', name: aToken.name })
  log.apply({ type: 'token.create', token: { ...aToken, id: 'another' } })
  expect(create('c', 9)).toEqual({ ok: false, code: 'token-invalid' })
  expect(create('a', 9)?.ok).toBe(false)
  expect(log.seqs()).toEqual([1])
})

test('retention drops records by count and by age', () => {
  using log = open()
  const add = (atMs: number) => log.apply({ type: 'audit.record', audit: anAudit({ atMs }) })
  for (let atMs = 1; atMs <= 150; atMs++) add(atMs)
  expect([log.seqs().length, log.seqs().at(-1)]).toEqual([100, 51])
  add(dayMs + 149)
  expect(log.seqs()).toEqual([151, 150, 149])
})

test('from version 7 on, an actor displaces only its own records of the same weight', () => {
  using log = open()
  const add = (count: number, actor: string, action: string, atMs = 1) => {
    const audit = anAudit({ actor, action, atMs })
    for (let i = 0; i < count; i++) log.apply({ type: 'audit.record', audit })
  }
  const counts = () => {
    const { records } = log.state.auditPage(everything, 1e9, 1000)
    const groups = Map.groupBy(records, ({ actor, action }) => `${actor} ${action}`)
    return Object.fromEntries(Array.from(groups, ([name, all]) => [name, all.length]))
  }
  add(100, 'admin', 'app.create')
  add(20, 'viewer', 'session.create')
  expect(counts()).toEqual({ 'admin app.create': 80, 'viewer session.create': 20 })

  log.apply({ type: 'cluster.version', version: 7 })
  add(300, 'viewer', 'session.create')
  add(300, 'ci', 'fn.deploy')
  add(300, 'ci', 'refused')
  const others = { 'viewer session.create': 10, 'ci fn.deploy': 100, 'ci refused': 10 }
  expect(counts()).toEqual({ 'admin app.create': 80, ...others })
  add(21, 'admin', 'app.create')
  expect(counts()).toEqual({ 'admin app.create': 100, ...others })
  expect(log.seqs().at(-1)).toBe(22)

  add(3, 'ci', 'fn.deploy', dayMs + 2)
  expect(counts()).toEqual({ 'ci fn.deploy': 3 })
  expect(log.db.rows.all('SELECT actor, records FROM audit_counts')).toEqual([
    { actor: 'ci', records: 3 },
  ])
})

test("a queue entry carries its record and the leader's time into the state and its hash", () => {
  using log = open()
  const command = { type: 'drop', atMs: 7, ids: ['a'], audit: anAudit({ atMs: 7 }) } as const
  const before = log.db.stateHash
  expect(decodeEntry(encodeEntry({ ...command, audit: anAudit() }))).toEqual(command)
  log.append(encodeEntry(command))
  expect([log.seqs(), log.db.stateHash === before]).toEqual([[1], false])
})

test('a version keeps the author that created it', () => {
  using log = open()
  log.apply({ type: 'app.create', app: anApp('a') })
  log.apply({ type: 'fn.create', fn: aFn('f', 'a'), audit: anAudit({ commit: 'abc1234' }) })
  for (const actor of ['ada', 'bob']) {
    log.apply({
      type: 'fn.update',
      id: 'f',
      atMs: 2,
      patch: { image: 'new' },
      audit: anAudit({ actor }),
    })
  }
  expect([1, 2].map(version => log.state.authorOf('f', version))).toEqual([
    { author: 'ci', commit: 'abc1234' },
    { author: 'ada', commit: '' },
  ])
})

test('each function of a changed or deleted app has a record, whatever the summary holds', () => {
  using log = open()
  const [a, b, c] = [aFn('a', 'x'), aFn('b', 'x'), aFn('c', 'x')] as const
  const audit = anAudit({ action: 'app.deploy' })
  log.apply({ type: 'app.create', app: anApp('x') })
  log.apply({ type: 'batch', commands: [a, b, c].map(fn => ({ type: 'fn.create', fn })), audit })
  const change = { type: 'fn.update', id: 'b', atMs: 2, patch: { memoryMb: 64 } } as const
  log.apply({ type: 'batch', commands: [{ type: 'fn.delete', id: 'a' }, change], audit })
  log.apply({ type: 'fn.delete', id: 'c', audit: anAudit({ action: 'fn.delete', object: c.name }) })
  log.apply({ type: 'app.delete', id: 'x', audit: anAudit({ action: 'app.delete' }) })
  const historyOf = ({ name: object }: typeof a) =>
    log.state
      .auditPage({ ...everything, object }, 1e9, 10)
      .records.map(({ actor, action, summary }) => `${actor} ${action} ${summary}`)
  const created = 'ci fn.deploy v1 deployed by app.deploy'
  expect([a, b, c].map(historyOf)).toEqual([
    ['ci fn.delete deleted by app.deploy', created],
    ['ci fn.delete deleted by app.delete', 'ci fn.update changed by app.deploy', created],
    ['ci fn.delete ', created],
  ])
})

test('a malformed record is not appended, and none is before version 6', () => {
  const command = { type: 'app.delete', id: 'a', audit: anAudit() } as const
  expect([command, { ...command, audit: {} }].map(mayBeCommand)).toEqual([true, false])
  expect(() => encodeCommand(command, 5)).toThrow(/newer fnd/)
})

// Long runs of one actor are written together.
test.each([1, 13, 60])('the rows do not depend on the batches, with runs of %d records', run => {
  const entries = Array.from({ length: 3000 }, (_, at) => {
    const pick = (salt: string, count: number, step = 1) =>
      Bun.hash.xxHash32(`${salt}${Math.floor(at / step)}`) % count
    const audit = anAudit({
      actor: pick('actor', 4, run) === 0 ? 'admin' : 'ci',
      action: pick('action', 5, run) === 0 ? 'refused' : 'app.update',
      // The clocks of the nodes differ, and a day passes after every 700 records.
      atMs: Math.floor(at / 700) * dayMs + pick('time', 50),
      recordsMax: pick('limit', 300) === 0 ? 20 : 250,
    })
    const command: Command =
      at === 150 ? { type: 'cluster.version', version: 7 } : { type: 'audit.record', audit }
    return { index: at + 2, term: 1, kind: 'normal' as const, bytes: encodeCommand(command, 6) }
  })
  using single = open()
  using batched = open()
  for (let at = 0; at < entries.length; at += 40) {
    const batch = entries.slice(at, at + 40)
    for (const entry of batch) single.db.apply([entry])
    batched.db.apply(batch)
    expect(hashOfRows(batched.db.rows)).toBe(hashOfRows(single.db.rows))
  }
  const counted = batched.db.rows.get('SELECT sum(records) AS records FROM audit_counts')
  expect(counted).toEqual({ records: batched.seqs().length })
})

test('a row keeps a valid checksum when its key changes', () => {
  using log = open()
  const damaged: unknown[] = []
  log.db.onDamage(row => damaged.push(row))
  log.apply({ type: 'audit.record', audit: anAudit() })
  log.db.settle()
  log.db.amend(tx => tx.run('UPDATE audit SET seq = 7'))
  expect([log.seqs(), damaged]).toEqual([[7], []])
})
