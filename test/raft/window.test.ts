import { expect, test } from 'bun:test'
import { SizeWindow } from '../../src/raft/window.ts'

function windowOf(firstIndex: number, ...sizes: number[]): SizeWindow {
  const window = new SizeWindow(firstIndex)
  for (const bytes of sizes) window.push(bytes)
  return window
}

test('the window holds the newest entries within both limits', () => {
  const window = windowOf(5, 10, 20, 30, 40)
  expect(window.lastIndexOutside(10, 1000)).toBe(4)
  expect(window.lastIndexOutside(2, 1000)).toBe(6)
  expect(window.lastIndexOutside(10, 70)).toBe(6)
  expect(window.lastIndexOutside(10, 69)).toBe(7)
  expect(window.lastIndexOutside(0, 1000)).toBe(8)
})

test('entries are removed at the bottom and added at either end', () => {
  const window = windowOf(5, 10, 20, 30)
  window.dropBelow(6)
  expect([window.firstIndex, window.count, window.bytes]).toEqual([6, 2, 50])
  window.dropBelow(3)
  expect([window.firstIndex, window.count, window.bytes]).toEqual([6, 2, 50])
  window.prepend([1, 2])
  expect([window.firstIndex, window.count, window.bytes]).toEqual([4, 4, 53])
  expect(window.lastIndexOutside(2, 1000)).toBe(5)
})
