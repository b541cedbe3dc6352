import { describe, expect, test } from 'bun:test'
import { StartError } from '../../../src/base/errors.ts'
import type { Change, Outcome } from '../../../src/store/state/applied.ts'
import {
  commandVersion,
  decodeCommand,
  encodeCommand,
  versionNeeded,
} from '../../../src/store/state/codec.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { type Queries, queriesOf } from '../../../src/store/state/kinds.ts'
import { aFn, anApp, aTrigger, entryOf } from '../sample.ts'

class Harness implements Disposable {
  readonly db = new StateDb(':memory:')
  readonly queries = queriesOf(this.db.rows)
  changes: readonly Change[] = []

  constructor(...commands: Command[]) {
    this.db.onChanges(changes => {
      this.changes = changes
    })
    for (const command of commands) expect(this.run(command)).toMatchObject({ ok: true })
  }

  run(command: Command): Outcome | undefined {
    const index = this.db.appliedIndex + 1
    return this.db.apply([entryOf(index, command)])[0]
  }

  [Symbol.dispose](): void {
    this.db[Symbol.dispose]()
  }
}

const twoApps: Command[] = [
  { type: 'app.create', app: anApp('A') },
  { type: 'app.create', app: anApp('B') },
  { type: 'fn.create', fn: aFn('F', 'A') },
  { type: 'fn.create', fn: aFn('G', 'A') },
  { type: 'fn.create', fn: aFn('H', 'B') },
  { type: 'trigger.create', trigger: aTrigger('T', 'A', 'F') },
  { type: 'trigger.create', trigger: aTrigger('U', 'A', 'G') },
]

const many = (count: number) =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`key${at}`, '1']))
const patch = { atMs: 2000 }

const conflicts: [string, Command, string][] = [
  [
    'an app of a taken name',
    { type: 'app.create', app: anApp('C', { name: 'app-A' }) },
    'app-exists',
  ],
  ['an app of a taken id', { type: 'app.create', app: anApp('A', { name: 'new' }) }, 'app-exists'],
  [
    'an app with too many annotations',
    { type: 'app.create', app: anApp('C', { annotations: many(101) }) },
    'annotation-too-many',
  ],
  ['an unknown app', { type: 'app.update', id: 'C', ...patch, patch: {} }, 'app-not-found'],
  [
    'another name',
    { type: 'app.update', id: 'A', ...patch, patch: { name: 'x' } },
    'app-name-immutable',
  ],
  [
    'too many annotations',
    { type: 'app.update', id: 'A', ...patch, patch: { annotations: many(101) } },
    'annotation-too-many',
  ],
  ['removing an unknown app', { type: 'app.delete', id: 'C' }, 'app-not-found'],
  ['a function of a missing app', { type: 'fn.create', fn: aFn('X', 'C') }, 'app-not-found'],
  [
    'a function of a taken name',
    { type: 'fn.create', fn: aFn('X', 'A', { name: 'fn-F' }) },
    'fn-exists',
  ],
  ['a function of a taken id', { type: 'fn.create', fn: aFn('F', 'B') }, 'fn-exists'],
  ['an unknown function', { type: 'fn.update', id: 'X', ...patch, patch: {} }, 'fn-not-found'],
  [
    'too many annotations of a function',
    { type: 'fn.update', id: 'F', ...patch, patch: { annotations: many(101) } },
    'annotation-too-many',
  ],
  ['removing an unknown function', { type: 'fn.delete', id: 'X' }, 'fn-not-found'],
  [
    'a trigger of a missing app',
    { type: 'trigger.create', trigger: aTrigger('X', 'C', 'F') },
    'app-not-found',
  ],
  [
    'a trigger of a missing function',
    { type: 'trigger.create', trigger: aTrigger('X', 'A', 'X') },
    'fn-not-found',
  ],
  [
    'a trigger on a function of another app',
    { type: 'trigger.create', trigger: aTrigger('X', 'A', 'H') },
    'trigger-fn-not-owned',
  ],
  [
    'a trigger of a taken source',
    { type: 'trigger.create', trigger: aTrigger('X', 'A', 'G', { source: '/T' }) },
    'trigger-source-exists',
  ],
  [
    'a trigger of a taken name',
    { type: 'trigger.create', trigger: aTrigger('X', 'A', 'F', { name: 'trigger-T' }) },
    'trigger-exists',
  ],
  [
    'a trigger of a taken id',
    { type: 'trigger.create', trigger: aTrigger('T', 'A', 'F', { source: '/x', name: 'x' }) },
    'trigger-exists',
  ],
  [
    'an unknown trigger',
    { type: 'trigger.update', id: 'X', ...patch, patch: {} },
    'trigger-not-found',
  ],
  [
    'moving a trigger to a missing function',
    { type: 'trigger.update', id: 'T', ...patch, patch: { fnId: 'X' } },
    'fn-not-found',
  ],
  [
    'moving a trigger to a function of another app',
    { type: 'trigger.update', id: 'T', ...patch, patch: { fnId: 'H' } },
    'trigger-fn-not-owned',
  ],
  [
    'moving a trigger onto a taken source',
    { type: 'trigger.update', id: 'T', ...patch, patch: { source: '/U' } },
    'trigger-source-exists',
  ],
  [
    'moving a trigger onto a taken name',
    { type: 'trigger.update', id: 'T', ...patch, patch: { fnId: 'G', name: 'trigger-U' } },
    'trigger-exists',
  ],
  [
    'too many annotations of a trigger',
    { type: 'trigger.update', id: 'T', ...patch, patch: { annotations: many(101) } },
    'annotation-too-many',
  ],
  ['removing an unknown trigger', { type: 'trigger.delete', id: 'X' }, 'trigger-not-found'],
]

describe('conflicts', () => {
  test.each(conflicts)('%s is refused and changes nothing', (_, command, code) => {
    using harness = new Harness(...twoApps)
    const before = JSON.stringify(allRows(harness.queries))
    expect(harness.run(command)).toEqual({ ok: false, code } as Outcome)
    expect(harness.changes).toEqual([])
    expect(JSON.stringify(allRows(harness.queries))).toBe(before)
  })
})

function allRows(queries: Queries): unknown[] {
  const page = { after: '', limit: 1000 }
  const apps = queries.apps({}, page)
  return apps.map(app => [
    app,
    queries.fns({ appId: app.id }, page),
    queries.triggers({ appId: app.id }, page),
  ])
}

describe('merging', () => {
  test('a key is replaced or added, and an empty string deletes it', () => {
    using harness = new Harness({
      type: 'app.create',
      app: anApp('A', { config: { b: '1', a: '2' }, annotations: { x: '1', y: '2', z: '3' } }),
    })
    const outcome = harness.run({
      type: 'app.update',
      id: 'A',
      atMs: 2000,
      patch: {
        config: { b: '', c: '3' },
        annotations: { x: '""', y: 'null', w: '9007199254740993' },
        syslogUrl: 'tcp://log:1',
      },
    })
    const expected = anApp('A', {
      config: { a: '2', c: '3' },
      annotations: { w: '9007199254740993', z: '3' },
      syslogUrl: 'tcp://log:1',
      updatedMs: 2000,
    })
    expect(outcome).toEqual({ ok: true, object: expected })
    expect(harness.queries.app('A')).toEqual(expected)
    expect(harness.changes).toEqual([{ kind: 'app', id: 'A', row: expected }])
  })

  test('a variable can be empty', () => {
    using harness = new Harness({ type: 'app.create', app: anApp('A', { config: { b: '1' } }) })
    const patch = { config: { a: '2' }, emptyConfig: ['__proto__', 'b'] }
    harness.run({ type: 'app.update', id: 'A', atMs: 2000, patch })
    const config = Object.entries(harness.queries.app('A')?.config ?? {})
    expect(config).toEqual([
      ['__proto__', ''],
      ['a', '2'],
      ['b', ''],
    ])
  })

  test('an update that changes nothing keeps the timestamp', () => {
    using harness = new Harness(...twoApps)
    const outcome = harness.run({
      type: 'fn.update',
      id: 'F',
      atMs: 2000,
      patch: { image: 'example/hello:1', memoryMb: 128, config: { absent: '' }, annotations: {} },
    })
    expect(outcome).toEqual({ ok: true, object: aFn('F', 'A') })
    expect(harness.changes).toEqual([])
  })

  test('names of Object.prototype members are ordinary keys', () => {
    const config = JSON.parse('{"__proto__": "1", "constructor": "2", "10": "3", "9": "4"}')
    using harness = new Harness({ type: 'app.create', app: anApp('A', { config }) })
    expect(JSON.stringify(harness.queries.app('A')?.config)).toBe(
      '{"9":"4","10":"3","__proto__":"1","constructor":"2"}',
    )
    const gone = JSON.parse('{"__proto__": ""}')
    harness.run({ type: 'app.update', id: 'A', atMs: 2000, patch: { config: gone } })
    expect(JSON.stringify(harness.queries.app('A')?.config)).toBe(
      '{"9":"4","10":"3","constructor":"2"}',
    )
  })

  test('a function has the shape of its app', () => {
    using harness = new Harness({ type: 'app.create', app: anApp('A', { shape: 'GENERIC_ARM' }) })
    harness.run({ type: 'fn.create', fn: aFn('F', 'A', { shape: 'GENERIC_X86' }) })
    expect(harness.queries.fn('F')?.shape).toBe('GENERIC_ARM')
  })

  test('a trigger keeps its own name and source', () => {
    using harness = new Harness(...twoApps)
    const same = { name: 'trigger-T', source: '/T', fnId: 'F' }
    const outcome = harness.run({ type: 'trigger.update', id: 'T', atMs: 2000, patch: same })
    expect(outcome).toEqual({ ok: true, object: aTrigger('T', 'A', 'F') })
  })
})

describe('removal', () => {
  test('of an app removes its functions and triggers', () => {
    using harness = new Harness(...twoApps)
    expect(harness.run({ type: 'app.delete', id: 'A' })).toEqual({ ok: true, object: null })
    expect(harness.changes.map(change => `${change.kind} ${change.id}`)).toEqual([
      'trigger T',
      'trigger U',
      'fn F',
      'fn G',
      'app A',
    ])
    expect(harness.changes.every(change => change.row === null)).toBe(true)
    expect(harness.queries.trigger('T')).toBeUndefined()
    expect(harness.queries.fn('H')).toBeDefined()
  })

  test('of a function removes its triggers', () => {
    using harness = new Harness(...twoApps)
    expect(harness.run({ type: 'fn.delete', id: 'F' })).toEqual({ ok: true, object: null })
    expect(harness.changes.map(change => `${change.kind} ${change.id}`)).toEqual([
      'trigger T',
      'fn F',
    ])
    expect(harness.queries.triggersAt('A', '/T')).toEqual([])
    expect(harness.queries.triggersAt('A', '/U')[0]?.id).toBe('U')
  })
})

describe('encoded commands', () => {
  test('round-trip unchanged', () => {
    const command: Command = { type: 'app.create', app: anApp('A', { name: 'ä\u{1f600}\0' }) }
    expect(decodeCommand(encodeCommand(command, 3))).toEqual(command)
  })

  test('of an unknown version are refused', () => {
    const bytes = encodeCommand({ type: 'app.delete', id: 'A' }, 3)
    bytes[0] = commandVersion + 1
    expect(() => decodeCommand(bytes)).toThrow(StartError)
    using harness = new Harness()
    const entry = { ...entryOf(1, { type: 'app.delete', id: 'A' }), bytes }
    expect(() => harness.db.apply([entry])).toThrow(/newer fnd/)
    expect(harness.db.appliedIndex).toBe(0)
  })

  test("carry the cluster's version, in the format of older releases", () => {
    const given: Command = { type: 'registry.delete', appId: 'A', host: 'h' }
    expect(encodeCommand(given, 2)[0]).toBe(2)
    expect(encodeCommand(given, 3)[0]).toBe(3)
    expect(decodeCommand(encodeCommand(given, 2))).toEqual(given)
  })

  test('are refused while a member would not understand them', () => {
    const given: Command = { type: 'registry.delete', appId: 'A', host: 'h' }
    expect(versionNeeded(given)).toBe(2)
    const refused = expect.objectContaining({ code: 'upgrade-pending', status: 409 })
    expect(() => encodeCommand(given, 1)).toThrow(refused)
    expect(encodeCommand({ type: 'app.delete', id: 'A' }, 1)[0]).toBe(1)
  })

  test('of the next version, or of an unknown kind, are refused', () => {
    const note: Command = { type: 'cluster.note', text: 'x' }
    expect(versionNeeded(note)).toBe(commandVersion + 1)
    const refused = expect.objectContaining({ code: 'upgrade-pending' })
    expect(() => encodeCommand(note, commandVersion)).toThrow(refused)
    for (const type of ['cluster.later', 'toString', '__proto__']) {
      const later = { type } as unknown as Command
      expect(versionNeeded(later)).toBe(Number.POSITIVE_INFINITY)
      expect(() => encodeCommand(later, 255)).toThrow(refused)
    }
  })
})

describe('the state machine', () => {
  test('skips applied entries, and refuses a gap', () => {
    using db = new StateDb(':memory:')
    const first = entryOf(1, { type: 'app.create', app: anApp('A') })
    const second = entryOf(2, { type: 'app.delete', id: 'A' })
    expect(db.apply([first])).toMatchObject([{ ok: true }])
    const hash = db.stateHash
    expect(db.apply([first])).toEqual([undefined])
    expect(db.stateHash).toBe(hash)
    expect(db.apply([first, second])).toMatchObject([undefined, { ok: true }])
    expect(() => db.apply([entryOf(4, { type: 'app.delete', id: 'A' })])).toThrow(/without gaps/)
    expect(db.appliedIndex).toBe(2)
  })

  test('a batch that throws leaves nothing behind', () => {
    using db = new StateDb(':memory:')
    const bad = { ...entryOf(2, { type: 'app.delete', id: 'A' }), bytes: new Uint8Array([99]) }
    expect(() => db.apply([entryOf(1, { type: 'app.create', app: anApp('A') }), bad])).toThrow()
    expect(db.appliedIndex).toBe(0)
    expect(queriesOf(db.rows).app('A')).toBeUndefined()
  })
})

describe('lists', () => {
  test('are in byte order of the names, and continue after a cursor', () => {
    const names = ['b', 'B', 'a', 'é', '\u{1f600}', '\uffee', 'a-', 'a_', '10', '9']
    using harness = new Harness(
      ...names.map((name, at): Command => ({ type: 'app.create', app: anApp(`${at}`, { name }) })),
    )
    const sorted = [...names].sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)))
    const all = harness.queries.apps({}, { after: '', limit: 100 })
    expect(all.map(app => app.name)).toEqual(sorted)
    const paged: string[] = []
    for (let after = ''; ;) {
      const page = harness.queries.apps({}, { after, limit: 3 })
      paged.push(...page.map(app => app.name))
      after = page.at(-1)?.name ?? ''
      if (page.length < 3) break
    }
    expect(paged).toEqual(sorted)
    expect(harness.queries.apps({ name: 'é' }, { after: '', limit: 9 })).toHaveLength(1)
  })

  test('are filtered by app, function and name', () => {
    using harness = new Harness(...twoApps)
    const page = { after: '', limit: 100 }
    const names = (rows: { name: string }[]) => rows.map(row => row.name)
    expect(names(harness.queries.fns({ appId: 'A' }, page))).toEqual(['fn-F', 'fn-G'])
    expect(names(harness.queries.fns({ appId: 'A', name: 'fn-G' }, page))).toEqual(['fn-G'])
    expect(harness.queries.fns({ appId: 'none' }, page)).toEqual([])
    expect(names(harness.queries.triggers({ appId: 'A', fnId: 'G' }, page))).toEqual(['trigger-U'])
    expect(harness.queries.triggers({ appId: 'B', name: 'trigger-U' }, page)).toEqual([])
  })
})
