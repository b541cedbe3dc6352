import { expect, test } from 'bun:test'
import { lineAt, offsetsOf, shiftOf, widthOf } from '../../src/console/lib/log-layout.ts'
import { markersOf, placeLabels } from '../../src/console/lib/markers.ts'

test("a log line's width counts what is shown", () => {
  const texts = ['abc\r\n', '\x1b[31mé\x1b[0m', '\ta', '日本', 'x'.repeat(9999)]
  expect(texts.map(widthOf)).toEqual([3, 1, 5, 4, 2001])
})

test('wrapped lines are found by their height, and stay in view when others go', () => {
  const geometry = { columns: 10, headRows: 0 }
  const offsets = offsetsOf([0, 11, 10], geometry)
  expect([...offsets]).toEqual([0, 22, 62, 84])
  expect([-5, 21, 22, 61, 62, 999].map(px => lineAt(offsets, px))).toEqual([0, 0, 1, 1, 2, 2])
  expect(shiftOf(offsets, offsetsOf([10, 50], geometry), 2, 70)).toBe(-62)
  expect(shiftOf(offsets, offsetsOf([0, 11, 10], { columns: 5, headRows: 1 }), 0, 70)).toBe(54)
})

test('the deploys of one step share a marker', () => {
  const time = (second: number) => new Date(second * 1000).toISOString()
  const deploy = (second: number, name: string, version: number) => ({
    time: time(second),
    function: `shop/${name}`,
    version,
  })
  const deploys = [
    deploy(779, 'a', 3),
    deploy(720, 'a', 2),
    ...[...'abcd'].map(name => deploy(719, name, 1)),
  ]
  const history = { since: time(600), step_seconds: 60, deploys }
  expect(markersOf(history, false)).toEqual([
    { step: 2, label: 'a v3', description: 'shop/a v3, shop/a v2' },
    { step: 1, label: '4 deploys', description: 'shop/a v1, shop/b v1, shop/c v1 and 1 more' },
  ])
  expect(markersOf(history, true)[0]).toEqual({ step: 2, label: 'v3', description: 'v3, v2' })
})

test('labels stay inside the chart, and give way to newer ones', () => {
  const labels = [99, 75, 60, 2].map(center => ({ center, width: 20 }))
  expect(placeLabels(labels, 100)).toEqual([80, undefined, 50, 0])
})
