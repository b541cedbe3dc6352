import { describe, expect, test } from 'bun:test'
import type { Change } from '../../../../src/store/state/applied.ts'
import type { Command } from '../../../../src/store/state/commands.ts'
import { StateDb } from '../../../../src/store/state/db.ts'
import { type RouteChange, RouteTable } from '../../../../src/store/state/routing/routes.ts'
import { aFn, anApp, aTrigger, entryOf } from '../../sample.ts'

const empty = { all: () => [] }

function tableWith(...changes: Change[]) {
  const table = new RouteTable(empty)
  table.update(changes)
  const notified: RouteChange[] = []
  const stop = table.onChange(change => notified.push(change))
  return { table, notified, stop }
}

const app = (id: string, changes = {}): Change => ({ kind: 'app', id, row: anApp(id, changes) })
const fn = (id: string, appId: string, changes = {}): Change => ({
  kind: 'fn',
  id,
  row: aFn(id, appId, changes),
})
const trigger = (id: string, appId: string, fnId: string, source: string): Change => ({
  kind: 'trigger',
  id,
  row: aTrigger(id, appId, fnId, { source }),
})
const gone = (kind: 'app' | 'fn' | 'trigger', id: string): Change => ({ kind, id, row: null })

test('a change of an app replaces the routes of its functions, and of no others', () => {
  const { table, notified } = tableWith(
    app('A'),
    app('B'),
    fn('F', 'A'),
    fn('G', 'A'),
    fn('H', 'B'),
  )
  const before = ['F', 'G', 'H'].map(id => table.fnById(id))
  table.update([app('A', { config: { a: '1' } })])
  const after = ['F', 'G', 'H'].map(id => table.fnById(id))
  expect(after[0]).not.toBe(before[0])
  expect(after[2]).toBe(before[2] as never)
  expect(after[0]?.app.config).toEqual({ a: '1' })
  expect(after[0]?.fn).toBe(before[0]?.fn as never)
  expect(notified).toEqual([
    { fnId: 'F', before: before[0], after: after[0] },
    { fnId: 'G', before: before[1], after: after[1] },
  ])
})

test('the apps in which an annotation is true are known without the database', () => {
  const marked = (id: string, value: string) => app(id, { name: id, annotations: { mark: value } })
  const { table } = tableWith(marked('A', 'true'), marked('B', 'false'), app('C'))
  expect(table.appsMarkedWith('mark')).toEqual(['A'])
  table.update([app('A'), marked('B', 'true'), marked('D', 'true'), gone('app', 'D')])
  expect(table.appsMarkedWith('mark')).toEqual(['B'])
})

test('a change of a trigger leaves the route of its function unchanged', () => {
  const { table, notified } = tableWith(app('A'), fn('F', 'A'), trigger('T', 'A', 'F', '/a'))
  const route = table.fnById('F')
  const a = anApp('A')
  expect(table.fnBySource(a, '/a')).toBe(route as never)
  table.update([trigger('T', 'A', 'F', '/b')])
  expect(table.fnBySource(a, '/a')).toBeUndefined()
  expect(table.fnBySource(a, '/b')).toBe(route as never)
  expect(notified).toEqual([])
})

test('two triggers can swap their sources in one batch', () => {
  const { table } = tableWith(
    app('A'),
    fn('F', 'A'),
    fn('G', 'A'),
    trigger('T', 'A', 'F', '/a'),
    trigger('U', 'A', 'G', '/b'),
  )
  table.update([
    trigger('T', 'A', 'F', '/c'),
    trigger('U', 'A', 'G', '/a'),
    trigger('T', 'A', 'F', '/b'),
  ])
  const a = anApp('A')
  expect(['/a', '/b', '/c'].map(path => table.fnBySource(a, path)?.fn.id)).toEqual([
    'G',
    'F',
    undefined,
  ] as never)
})

test('a removed app frees its name, unless another took it in the same batch', () => {
  const { table, notified } = tableWith(app('A', { name: 'x' }), fn('F', 'A'))
  const before = table.fnById('F')
  table.update([gone('fn', 'F'), gone('app', 'A'), app('B', { name: 'x' })])
  expect(table.appByName('x')?.id).toBe('B')
  expect(notified).toEqual([{ fnId: 'F', before, after: undefined }])
  table.update([gone('app', 'B')])
  expect(table.appByName('x')).toBeUndefined()
})

test('a listener gets one change for each function of a batch, and can unsubscribe', () => {
  const { table, notified, stop } = tableWith(app('A'))
  const seen: (string | undefined)[] = []
  table.onChange(change => seen.push(table.fnById(change.fnId)?.fn.image))
  table.update([fn('F', 'A', { image: 'old' })])
  table.update([fn('F', 'A', { image: 'between' }), fn('F', 'A', { image: 'new' })])
  expect(seen).toEqual(['old', 'new'])
  expect(notified.map(change => change.before?.fn.image)).toEqual([undefined, 'old'] as never)
  stop()
  table.update([gone('fn', 'F')])
  expect(notified).toHaveLength(2)
})

test('a reset reports only differences, and other routes keep their identity', () => {
  using before = new StateDb(':memory:')
  using after = new StateDb(':memory:')
  const fns = ['same', 'changed', 'gone', 'added'] as const
  const fill = (db: StateDb, names: readonly string[], image: string) => {
    const commands: Command[] = [
      { type: 'app.create', app: anApp('A') },
      ...names.map((id): Command => {
        const changes = id === 'changed' ? { image } : {}
        return { type: 'fn.create', fn: aFn(id, 'A', changes) }
      }),
      { type: 'trigger.create', trigger: aTrigger(`T${image}`, 'A', 'same', { source: image }) },
    ]
    db.apply(commands.map((command, at) => entryOf(at + 1, command)))
  }
  fill(before, fns.slice(0, 3), '/old')
  fill(after, ['same', 'changed', 'added'], '/new')
  const table = new RouteTable(before.rows)
  const [same, changed, gone] = fns.map(id => table.fnById(id))
  const notified: RouteChange[] = []
  table.onChange(change => notified.push(change))
  let steps = 0
  for (const _ of table.reset(after.rows)) {
    steps += 1
    // The old table stays complete until the new one is, and then listeners are notified.
    if (notified.length === 0) expect(table.fnById('gone') ?? table.fnById('added')).toBeDefined()
  }
  expect(steps).toBeGreaterThan(5)
  expect(table.fnById('same')).toBe(same as never)
  expect(table.fnById('changed')?.fn.image).toBe('/new')
  expect(table.fnById('gone')).toBeUndefined()
  expect(table.fnBySource(anApp('A'), '/old')).toBeUndefined()
  expect(table.fnBySource(anApp('A'), '/new')).toBe(same as never)
  expect(notified).toEqual([
    { fnId: 'added', before: undefined, after: table.fnById('added') },
    { fnId: 'changed', before: changed, after: table.fnById('changed') },
    { fnId: 'gone', before: gone, after: undefined },
  ])
})

test('changes of nodes leave the table alone', () => {
  const { table, notified } = tableWith(app('A'), fn('F', 'A'))
  table.update([{ kind: 'node', id: 1, row: null }])
  expect(table.fnById('F')).toBeDefined()
  expect(notified).toEqual([])
})

describe('route patterns', () => {
  const a = anApp('A')
  const at = (id: string, source: string, annotations = {}): Change => ({
    kind: 'trigger',
    id,
    row: aTrigger(id, 'A', id, { source, annotations }),
  })
  const fns = ['F', 'G', 'H'].map(id => fn(id, 'A'))

  test('a match reports the prefix and the parameters of the path', () => {
    const { table } = tableWith(app('A'), ...fns, at('F', '/api/*'), at('G', '/users/:id/*'))
    const found = (path: string) => {
      const { route, ...rest } = table.fnByPath(a, 'GET', path) ?? {}
      return [route?.fn.id, rest]
    }
    expect(found('/api')).toEqual(['F', { prefix: '/api', parameters: '' }])
    expect(found('/%61pi/x')).toEqual(['F', { prefix: '/%61pi', parameters: '' }])
    expect(found('/users/7/x')).toEqual(['G', { prefix: '/users/7', parameters: 'id=7' }])
    expect(found('/apis')).toEqual([undefined, {}])
    table.update([at('F', '/users/:id')])
    expect(found('/users/7')).toEqual(['F', { prefix: undefined, parameters: 'id=7' }])
    expect(found('/api')).toEqual([undefined, {}])
  })

  test('methods restrict a route, and others fall through to a less specific one', () => {
    const methods = { 'fnd.io/methods': '["GET"]' }
    const { table } = tableWith(app('A'), ...fns, at('F', '/x', methods), at('G', '/*'))
    const fnFor = (method: string) => table.fnByPath(a, method, '/x')?.route.fn.id
    expect(table.fnBySource(a, '/x')).toBeUndefined()
    expect(['GET', 'HEAD', 'POST'].map(fnFor)).toEqual(['F', 'F', 'G'])
  })

  test('a trigger can have a host name in addition to its source', () => {
    const { table } = tableWith(
      app('A'),
      ...fns,
      at('F', '/f', { 'fnd.io/host': '"shop.example"' }),
      at('G', '/g', { 'fnd.io/host': '"shop.example/api/*"' }),
    )
    const fnFor = (path: string) => {
      const found = table.fnByHost('shop.example', 'GET', path)
      return [found?.route.fn.id, found?.prefix]
    }
    expect([table.hasHosts, table.isHost('shop.example'), table.isHost('x.example')]).toEqual([
      true,
      true,
      false,
    ])
    expect([fnFor('/'), fnFor('/api/x')]).toEqual([
      ['F', ''],
      ['G', '/api'],
    ])
    expect(table.fnBySource(a, '/f')?.fn.id).toBe('F')
    table.update([gone('trigger', 'F'), gone('trigger', 'G')])
    expect(table.hasHosts).toBe(false)
  })

  test('two routes that match the same addresses conflict, however written', () => {
    const host = { 'fnd.io/host': '"shop.example"' }
    const get = { 'fnd.io/methods': '["GET"]' }
    const { table } = tableWith(app('A'), ...fns, at('F', '/users/:id', get), at('G', '/g', host))
    const clashOf = (source: string, annotations = {}) =>
      table.addressClash(aTrigger('H', 'A', 'H', { source, annotations }))
    expect(clashOf('/users/:name')).toBe('source')
    expect(clashOf('/users/:name', { 'fnd.io/methods': '["POST"]' })).toBeUndefined()
    expect(clashOf('/users/:name/*')).toBeUndefined()
    expect(clashOf('/h', host)).toMatchObject({
      host: { name: 'shop.example' },
      owner: { id: 'G' },
    })
    expect(table.addressClash(aTrigger('G', 'A', 'G', { source: '/g', annotations: host }))).toBe(
      undefined,
    )
  })
})
