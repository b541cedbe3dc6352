import { expect, test } from 'bun:test'
import { publishedBundles } from '../../../src/exec/static/versions.ts'
import type { Version } from '../../../src/store/state/kinds/versions/versions.ts'

const versions = Object.entries<Partial<Version>>({
  earlier: { wasPublic: true },
  current: { isCurrent: true, previous: 1 },
  staged: {},
  canary: { percent: 10 },
}).map(([name, fields], at) => {
  const content = { image: `bundle:${name}` }
  return { number: at + 1, previous: 0, percent: 0, content, ...fields } as Version
})

test('the files of earlier versions are served for a week, and those of a canary always', () => {
  const weekMs = 7 * 86_400_000
  expect(publishedBundles(versions, weekMs - 1, 'code', false)).toEqual([
    'canary',
    'current',
    'earlier',
  ])
  expect(publishedBundles(versions, weekMs, 'code', false)).toEqual(['canary'])
})

test('a deleted image is served for a day, and a later deploy does not bring it back', () => {
  expect(publishedBundles(versions, 0, 'content', false)).toContain('earlier')
  expect(publishedBundles(versions, 86_400_000, 'content', false)).toEqual(['canary'])
  const later = versions.map(one => ({
    ...one,
    isCurrent: one.number === 3,
    previous: one.number - 1,
  }))
  expect(publishedBundles(later, 0, 'content', false)).not.toContain('earlier')
})

test('a version that was never public is served only while the site is private', () => {
  const closed = versions.map(({ wasPublic: _, ...one }) => one)
  expect(publishedBundles(closed, 0, 'code', false)).toEqual(['canary', 'current'])
  expect(publishedBundles(closed, 0, 'code', true)).toContain('earlier')
})
