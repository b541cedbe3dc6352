import { expect, test } from 'bun:test'
import { findInheritances, type RenamableFn } from '../../../src/model/deploys/renames.ts'

const closed = { 'fnd.io/private': 'true' }

function fn(name: string, more: Partial<RenamableFn> = {}): RenamableFn {
  return { name, image: `${name}:1`, annotations: {}, triggers: [], ...more }
}

function at(source: string, host?: string): Partial<RenamableFn> {
  return { triggers: [{ source, annotations: host ? { 'fnd.io/host': `"${host}"` } : {} }] }
}

const old = (more: Partial<RenamableFn> = {}) => fn('old', { annotations: closed, ...more })
const single = old({ annotations: { ...closed, 'fnd-deploy/source': '"old.ts"' } })
const host = (name: string) => at(`/${name}`, 'a.example')

test.each<[string, RenamableFn[], RenamableFn[], string[]]>([
  ['its host', [old(host('old'))], [fn('a', host('a')), fn('b')], ['a']],
  ['its path', [old(at('/x/*'))], [fn('a', at('/x')), fn('b')], ['a']],
  ['its code', [old()], [fn('a', { image: 'old:1' }), fn('b')], ['a']],
  ['nothing, as the only pair', [old()], [fn('a')], ['a']],
  ['nothing, beside another', [old()], [fn('a'), fn('b')], ['a', 'b']],
  ['the host of one that stays', [old(host('old'))], [old(), fn('a', host('a'))], ['a']],
  ['the code of one that stays', [old()], [old(), fn('a', { image: 'old:1' })], []],
  [
    'the code of a dropped one',
    [old()],
    [old({ isDropped: true }), fn('a', { image: 'old:1' })],
    ['a'],
  ],
  ['nothing of a dropped one', [old()], [old({ isDropped: true }), fn('a')], ['a']],
  ['nothing of one outside the project', [single], [{ ...single, isDropped: true }, fn('a')], []],
  ['its host in a second deploy', [old(host('old')), fn('a')], [fn('a', host('a'))], ['a']],
  [
    'its code, but the host of another',
    [old(), fn('web', { image: 'old:1', ...host('web') })],
    [fn('a', { image: 'old:1', ...host('a') })],
    [],
  ],
])('of the functions that take over %s, these become private', (_, before, after, names) => {
  const heirs = [...findInheritances(before, after)]
  expect(
    heirs.filter(([, one]) => one.annotations['fnd.io/private']).map(([name]) => name),
  ).toEqual(names)
})

test('every protection and the pause of the queue are inherited, and nothing else', () => {
  const kept = {
    ...closed,
    'fnd.io/jwt-key': '"key"',
    'fnd.io/tcp-only': 'true',
    'fnd.io/paused': 'true',
  }
  const former = fn('old', { annotations: { ...kept, 'fnd.io/stopped-at': '1', other: '1' } })
  const later = fn('a', { annotations: { 'fnd.io/open-invoke': 'true' } })
  expect(findInheritances([former], [later]).get('a')?.annotations).toEqual({
    ...kept,
    'fnd.io/open-invoke': 'false',
  })
})
