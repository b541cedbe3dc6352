import { expect, test } from 'bun:test'
import { compare, compareWithTarget } from '../../scripts/release/slowdown.ts'

const rates = (...values: number[]) =>
  values.map(value => ({ name: 'writes/s', value, unit: '× etcd', targetMin: 1 }))
const times = (...values: number[]) =>
  values.map(value => ({ name: 'start', value, unit: '', targetMax: 1 }))

test('a loss beyond the range of the runs is a slowdown', () => {
  expect(compare(rates(0.36, 0.39, 0.45), rates(1.2, 1.36, 1.4))).toEqual({
    isSlower: true,
    text: 'writes/s × etcd: 0.39 (0.36 to 0.45), last release 1.36 (1.20 to 1.40)',
  })
  expect(compare(times(3, 3.1, 3.2), times(2, 2.1, 2.2)).isSlower).toBe(true)
})

test('a gain, or a loss within the range of either side, is none', () => {
  expect(compare(rates(1.2, 1.36, 1.4), rates(0.36, 0.39, 0.45)).isSlower).toBe(false)
  expect(compare(times(2, 2.1, 2.2), times(3, 3.1, 3.2)).isSlower).toBe(false)
  expect(compare(rates(0.8, 0.81, 0.82), rates(0.75, 0.9, 0.95)).isSlower).toBe(false)
  expect(compare(rates(0.7, 0.81, 0.9), rates(0.89, 0.9, 0.91)).isSlower).toBe(false)
})

test('a missing figure is an error, and never a pass', () => {
  expect(() => compare(rates(1, 1, 1), [])).toThrow('both builds')
  expect(() => compare(rates(1, Number.NaN, 1), rates(1, 1, 1))).toThrow('has no value')
})

test.each([
  [{ targetMin: 2.4 }, [2.2, 2.4, 3], false],
  [{ targetMin: 2.4 }, [2.2, 2.3, 3], true],
  [{ targetMax: 30 }, [12, 20, 60], false],
  [{ targetMax: 30 }, [12, 31, 60], true],
])('the median is compared with the target %j: %j', (target, values, isSlower) => {
  const figures = values.map(value => ({ name: 'work', unit: '', value, ...target }))
  expect(compareWithTarget(figures).isSlower).toBe(isSlower)
})
