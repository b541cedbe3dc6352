import { expect, test } from 'bun:test'
import { publishedBundles } from '../../../src/exec/static/versions.ts'
import type { Version } from '../../../src/store/state/kinds/versions.ts'

const versions = Object.entries({
  earlier: {},
  current: { isCurrent: true, previous: 1 },
  staged: {},
  canary: { percent: 10 },
}).map(([name, fields], at) => {
  const content = { image: `bundle:${name}` }
  return { number: at + 1, previous: 0, percent: 0, content, ...fields } as Version
})

test('the files of earlier versions are served for a week, and those of a canary always', () => {
  const weekMs = 7 * 86_400_000
  expect(publishedBundles(versions, weekMs - 1)).toEqual(['earlier', 'current', 'canary'])
  expect(publishedBundles(versions, weekMs)).toEqual(['canary'])
})
