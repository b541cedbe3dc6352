import { expect, test } from 'bun:test'
import { relative, shortTime } from '../../src/console/lib/format.ts'
import { segmentsOf } from '../../src/console/lib/log-lines.ts'
import { servedShares } from '../../src/console/lib/serving.ts'
import { misfitOf, offeredMethods } from '../../src/console/lib/test-request.ts'

test('a time ahead is not rounded down to whole hours', () => {
  const ahead = (seconds: number): string => relative(new Date(seconds * 1000).toISOString(), 0)
  expect([20, 3595, 7195, 7100].map(ahead)).toEqual([
    'in 20 s',
    'in 1 h',
    'in 2 h',
    'in 1 h 58 min',
  ])
})

test('a start in another year names that year', () => {
  const nowMs = Date.parse('2027-06-01T00:00:00Z')
  expect(shortTime('2027-12-01T00:00:00Z', 'UTC', nowMs)).not.toContain('2027')
  expect(shortTime('2028-01-01T00:00:00Z', 'UTC', nowMs)).toContain('2028')
})

test('a match may span colours, and a carriage return is shown as such', () => {
  const segments = segmentsOf('\x1b[31mERROR\x1b[0m payment 1%\r2%\r\n', 'or pay')
  const shown = segments.map(({ text, isMatch }) => (isMatch ? `[${text}]` : text))
  expect(shown.join('')).toBe('ERR[OR][ pay]ment 1%↵2%')
})

test('the version that a rollout replaces has the share of the current one', () => {
  const versions = [
    { version: 3, current: false, percent: 10 },
    { version: 2, current: true, percent: 90 },
    { version: 1, current: false, percent: 0 },
  ]
  const sharesIn = (state: 'failed' | 'warming'): object =>
    Object.fromEntries(servedShares(versions, { state, serving_version: 1 }))
  expect([sharesIn('failed'), sharesIn('warming')]).toEqual([
    { 1: 90, 3: 10 },
    { 2: 90, 3: 10 },
  ])
})

test('a test request must fit the trigger that has its path', () => {
  const triggers = [
    { source: '/orders/:id', annotations: { 'fnd.io/methods': ['POST'] } },
    { source: '/pages/*', annotations: { 'fnd.io/methods': ['GET'] } },
  ]
  expect(offeredMethods(triggers)).toEqual(['POST', 'GET', 'HEAD'])
  expect(misfitOf(triggers, 'GET', '/orders/7?a=1')).toBe('This path takes only POST.')
  expect(misfitOf(triggers, 'POST', '/orders/:id')).toContain('Replace :id')
  expect(misfitOf(triggers, 'HEAD', '/pages/a/b')).toBeUndefined()
})
