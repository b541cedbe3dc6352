import { expect, test } from 'bun:test'
import { changeOf } from '../../src/console/lib/limits.ts'
import { restoreLineEnds, withLineFeeds } from '../../src/console/lib/line-ends.ts'

test.each([
  ['a\nb', 'a\nb\nc', 'a\nb\nc'],
  ['a\r\nb\r\n', 'a\nnew\nb\n', 'a\r\nnew\r\nb\r\n'],
  ['a\r\nb\nc\rd', 'A\nB\nC\nD', 'A\r\nB\nC\rD'],
  ['a\nb\r\nc\r\n', 'new\na\nb\nc\n', 'new\r\na\nb\r\nc\r\n'],
  ['a\r\nb\nc\r\n', 'b\nc\n', 'b\nc\r\n'],
  ['a\r\n', '', ''],
])('editing %j to %j keeps its line ends', (original, edited, saved) => {
  expect(restoreLineEnds(original, edited)).toBe(saved)
  expect(restoreLineEnds(original, withLineFeeds(original))).toBe(original)
})

const annotations = { 'fnd.io/cpus': 500, 'fnd.io/max-instances': 4 }
const fn = { memory: 128, timeout: 30, idle_timeout: 30, annotations }

test('only the edited limits are sent, in the units of the API', () => {
  expect(changeOf(fn, { memory: '128', cpus: '0.5', timeout: ' 60', 'max-instances': '' })).toEqual(
    {
      body: { timeout: 60, annotations: { 'fnd.io/max-instances': '' } },
      flags: { timeout: '60', 'max-instances': '' },
      restarts: false,
      problem: undefined,
    },
  )
  expect(changeOf(fn, { cpus: '1.001', 'min-instances': '0' })).toMatchObject({
    body: { annotations: { 'fnd.io/cpus': 1001, 'fnd.io/min-instances': 0 } },
    restarts: true,
  })
})

test.each([
  ['memory', ''],
  ['memory', '0'],
  ['memory', '1x'],
  ['cpus', '.'],
  ['concurrency', '1.5'],
])('%s cannot be %j', (flag, text) => {
  expect(changeOf(fn, { [flag]: text }).problem).toContain('must be')
})
