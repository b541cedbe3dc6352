import { describe, expect, test } from 'bun:test'
import * as fc from 'fast-check'
import {
  type Pattern,
  PatternTree,
  parametersOf,
  patternError,
  patternOf,
  wholePattern,
} from '../../../src/model/routing/patterns.ts'
import { seeded } from '../../seed.ts'

interface Named {
  readonly id: string
  readonly source: string
}

function treeOf(...sources: readonly string[]): PatternTree<Named> {
  const tree = new PatternTree<Named>()
  sources.forEach((source, i) => {
    tree.add(wholePattern(source), { id: String(i).padStart(5, '0'), source })
  })
  return tree
}

const all = () => true

function sourceFor(tree: PatternTree<Named>, path: string): string | undefined {
  return tree.match(path, all)?.value.source
}

test('the most specific pattern wins, whichever was added first', () => {
  const tree = treeOf('/*', '/users/*', '/users/:id', '/users/me', '/users/:id/orders', '/:app/new')
  const cases = {
    '/': '/*',
    '/else/where': '/*',
    '/users': '/users/*',
    '/users/': '/users/*',
    '/users/me': '/users/me',
    '/users/7': '/users/:id',
    '/users/7/orders': '/users/:id/orders',
    '/users/me/orders': '/users/:id/orders',
    '/users/7/orders/1': '/users/*',
    '/users/new': '/users/:id',
    '/shops/new': '/:app/new',
  }
  for (const [path, source] of Object.entries(cases)) {
    expect([path, sourceFor(tree, path)]).toEqual([path, source])
  }
})

test('a parameter matches one segment, and its value is passed on encoded', () => {
  const pattern = wholePattern('/users/:id/:name')
  const path = '/users/a%2Fb/%zz'
  expect(treeOf('/users/:id/:name').match(path, all)?.pattern).toEqual(pattern)
  expect(parametersOf(pattern, path)).toBe('id=a%2Fb&name=%25zz')
})

describe('invalid patterns', () => {
  test.each([
    ['/a/*/b', 'only as its whole last segment'],
    ['/a*', 'only as its whole last segment'],
    ['/:', 'must name a parameter'],
    ['/:a-b', 'must name a parameter'],
    ['/:id/x/:id', 'a parameter name twice'],
    [`${'/a'.repeat(40)}/*`, 'at most 32 segments'],
  ])('%s', (source, error) => {
    expect(patternError(source)).toContain(error)
    expect(patternOf(source)).toBeUndefined()
  })

  test('literal paths are valid, even with colons or many segments', () => {
    for (const source of ['/', '/a', '/v1/items:batch', '/a b', '/a'.repeat(40)]) {
      expect([patternError(source), patternOf(source)]).toEqual([undefined, undefined])
    }
  })
})

/** Few names, so that patterns overlap. */
const part = fc.constantFrom('a', 'b', ':x', ':y')
const source = fc
  .tuple(fc.array(part, { maxLength: 4 }), fc.boolean())
  .map(([parts, isPrefix]) => `/${[...parts, ...(isPrefix ? ['*'] : [])].join('/')}`)
const path = fc
  .array(fc.constantFrom('a', 'b', 'c', ''), { maxLength: 5 })
  .map(parts => `/${parts.join('/')}`)

/** The reference implementation: tries each pattern as a regular expression, by rank. */
function naiveMatch(sources: readonly Named[], path: string): string | undefined {
  const rankOf = ({ id, source }: Named) =>
    source.replace(/:\w/g, '~1').replace(/\*$/, '~2').replace(/[ab]/g, '~0').concat(' ', id)
  const expressionOf = ({ source }: Named) =>
    new RegExp(`^${source.replace(/:\w/g, '[^/]+').replace(/\/\*$/, '(/.*)?')}$`)
  const fitting = sources.filter(one => expressionOf(one).test(path))
  return fitting.sort((a, b) => (rankOf(a) < rankOf(b) ? -1 : 1))[0]?.id
}

test('the tree agrees with a linear search, also after removals', async () => {
  await fc.assert(
    fc.property(
      fc.array(source, { maxLength: 12 }),
      fc.array(fc.nat(11), { maxLength: 6 }),
      fc.array(path, { minLength: 1, maxLength: 8 }),
      (sources, removed, paths) => {
        const named = sources.map((one, i) => ({ id: String(i).padStart(5, '0'), source: one }))
        const tree = new PatternTree<Named>()
        for (const one of named.toReversed()) tree.add(wholePattern(one.source), one)
        const left = named.filter((one, i) => {
          if (removed.includes(i)) tree.remove(wholePattern(one.source), one.id)
          return !removed.includes(i)
        })
        for (const one of paths) {
          expect(tree.match(one, all)?.value.id).toBe(naiveMatch(left, one) as string)
        }
        for (const { id, source: own } of left) tree.remove(wholePattern(own), id)
        expect(tree.isEmpty).toBe(true)
      },
    ),
    seeded(),
  )
})

test('a search among 10,000 patterns inspects only the one that matches', () => {
  const tree = new PatternTree<{ id: string }>()
  const inspected = new Set<string>()
  const sources = Array.from({ length: 10_000 }, (_, i) => `/shop${i % 100}/:id/n${i}/*`)
  for (const id of sources) {
    const get = (pattern: Pattern, key: keyof Pattern) => {
      inspected.add(id)
      return pattern[key]
    }
    tree.add(new Proxy(wholePattern(id), { get }), { id })
  }
  for (const [i, source] of sources.entries()) {
    inspected.clear()
    const found = tree.match(`/shop${i % 100}/7/n${i}/x`, ({ id }) => inspected.add(id).size > 0)
    expect([found?.value.id, ...inspected]).toEqual([source, source])
  }
})
