/** A node's history with a real file, and a clock that the tests move. */
import { expect, test } from 'bun:test'
import { existsSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runTask } from '../../src/history/file.ts'
import { LocalHistory } from '../../src/history/local.ts'
import { dayMs, hourMs, minuteMs, rangeOf } from '../../src/history/query.ts'
import { decodeRows } from '../../src/history/rows.ts'

const startMs = Date.parse('2026-05-01T12:00:00Z')

class Node implements Disposable {
  readonly #dir = mkdtempSync(join(tmpdir(), 'fnd-history-'))
  readonly path = join(this.#dir, 'history.db')
  readonly warnings: string[] = []
  /** Function ids begin with the letter that is their app's id. */
  readonly fns = new Set(['a1', 'a2', 'b1'])
  nowMs = startMs
  hasRoom = true
  history = this.open()

  open(bytesMax = 2 ** 30): LocalHistory {
    const warn = (_: unknown, message?: string) => void this.warnings.push(message ?? '')
    return new LocalHistory({
      path: this.path,
      bytesMax,
      clock: { nowMs: () => this.nowMs },
      log: { warn, info() {} },
      run: async task => runTask(task),
      hasRoom: () => this.hasRoom,
      hasFn: id => this.fns.has(id),
      existingIds: () => [...this.fns].flatMap(id => [id, id.slice(0, 1)]),
    })
  }

  call(fnId: string, queueDepth = 0): void {
    const tally = this.history.tallyOf(fnId, fnId.slice(0, 1))
    tally.countCall(10, 1)
    tally.queueDepth = queueDepth
  }

  pass(ms: number): Promise<void> {
    this.nowMs += ms
    return this.history.tick()
  }

  /** By the number of the step. */
  async series(subject: string, stepMs = minuteMs, field: 'calls' | 'queueDepth' = 'calls') {
    const range = rangeOf(startMs, this.nowMs, stepMs)
    const rows = [...decodeRows(await this.history.query({ kind: 'series', subject, ...range }))]
    return Object.fromEntries(rows.map(([ms, all]) => [(+ms - startMs) / stepMs, all[field]]))
  }

  async functions(appId?: string) {
    const range = rangeOf(startMs, this.nowMs, minuteMs)
    const rows = decodeRows(await this.history.query({ kind: 'functions', appId, ...range }))
    return Object.fromEntries([...rows].map(([id, { calls }]) => [id, calls]))
  }

  [Symbol.dispose](): void {
    rmSync(this.#dir, { recursive: true })
  }
}

test('saved minutes and the one in progress add up, also across a restart', async () => {
  using node = new Node()
  node.call('a1', 5)
  node.call('a2', 2)
  node.call('b1')
  await node.pass(minuteMs)
  node.call('a1', 3)
  await node.history.flush()
  node.history = node.open()
  node.call('a1', 4)
  expect(await node.series('a1')).toEqual({ 0: 1, 1: 2 })
  expect(await node.series('a')).toEqual({ 0: 2, 1: 2 })
  expect(await node.series('*', hourMs)).toEqual({ 0: 5 })
  expect(await node.series('a', minuteMs, 'queueDepth')).toEqual({ 0: 7, 1: 4 })
  expect(await node.series('a', 5 * minuteMs, 'queueDepth')).toEqual({ 0: 7 })
  expect(await node.functions()).toEqual({ a1: 3, a2: 1, b1: 1 })
  expect(await node.functions('b')).toEqual({ b1: 1 })
})

test('a query during a write finds each call once', async () => {
  using node = new Node()
  node.call('a1')
  const [before, , after] = await Promise.all([
    node.functions(),
    node.pass(minuteMs),
    node.functions(),
  ])
  expect([before, after]).toEqual([{ a1: 1 }, { a1: 1 }])
})

test('an idle node writes nothing; minutes last a day, and hours a month', async () => {
  using node = new Node()
  await node.pass(minuteMs)
  expect([await node.functions(), existsSync(node.path)]).toEqual([{}, false])
  node.call('a1')
  await node.pass(dayMs)
  expect(await node.functions()).toEqual({ a1: 1 })
  await node.pass(2 * hourMs)
  expect([await node.functions(), await node.series('a1', hourMs)]).toEqual([{}, { 0: 1 }])
  await node.pass(31 * dayMs)
  // A query skips what has expired, so this one looks at the time of the call.
  node.nowMs = startMs
  expect(await node.series('a1', hourMs)).toEqual({})
})

test('deleted functions and apps are removed, also if the node was down', async () => {
  using node = new Node()
  for (const id of node.fns) node.call(id)
  await node.pass(minuteMs)
  node.fns.delete('a2')
  node.history.onFnDeleted()
  await node.pass(minuteMs)
  expect([await node.functions(), await node.series('a')]).toEqual([{ a1: 1, b1: 1 }, { 0: 2 }])
  node.fns.delete('b1')
  node.history = node.open()
  await node.pass(minuteMs)
  expect([await node.functions(), await node.series('b')]).toEqual([{ a1: 1 }, {}])
})

test('a full file loses its oldest minutes before any hour', async () => {
  using node = new Node()
  const bytesMax = 128 * 1024
  node.history = node.open(bytesMax)
  for (let at = 0; at < 150; at += 1) node.fns.add(`c${at}`)
  for (let round = 0; round < 12; round += 1) {
    for (const id of node.fns) node.call(id)
    await node.pass(20 * minuteMs)
  }
  expect(statSync(node.path).size).toBeLessThanOrEqual(bytesMax)
  const minutes = await node.series('a1')
  expect([minutes[0], minutes[220]]).toEqual([undefined, 1])
  expect(await node.series('a1', hourMs)).toEqual({ 0: 3, 1: 3, 2: 3, 3: 3 })
})

test('a damaged file is replaced', async () => {
  using node = new Node()
  writeFileSync(node.path, 'not a database '.repeat(1000))
  node.call('a1')
  await node.pass(minuteMs)
  node.history = node.open()
  expect(await node.functions()).toEqual({ a1: 1 })
  expect(node.warnings).toEqual(['the history file was damaged, and starts anew'])
})

test.each(['unwritable', 'full'])('on a disk that is %s, an hour waits in memory', async kind => {
  using node = new Node()
  if (kind === 'full') node.hasRoom = false
  else mkdirSync(node.path)
  for (let minute = 0; minute < 70; minute += 1) {
    node.call('a1')
    await node.pass(minuteMs)
  }
  expect([node.warnings.length, node.history.failures]).toEqual([1, 70])
  expect(await node.functions()).toEqual({ a1: 60 })
  node.hasRoom = true
  rmSync(node.path, { recursive: true, force: true })
  await node.pass(minuteMs)
  node.history = node.open()
  expect(await node.functions()).toEqual({ a1: 60 })
})
