import { expect, test } from 'bun:test'
import { TaskThread } from '../../src/base/threads/task-thread.ts'

const source = `let count = 0
  self.onmessage = ({ data }) => {
    if (data === 'throw') throw new Error('broken')
    postMessage(++count)
  }`
const options = { url: () => URL.createObjectURL(new Blob([source])), idleMs: 1 }

test('responds in order, and stops an idle thread unless it is pinned', async () => {
  using thread = new TaskThread<string, number>(options)
  thread.isPinned = true
  expect(await Promise.all([thread.run(''), thread.run('')])).toEqual([1, 2])
  // Timers fire in order, so the idle time is over after this.
  await Bun.sleep(10)
  thread.isPinned = false
  expect(await thread.run('')).toBe(3)
  await Bun.sleep(10)
  expect(await thread.run('')).toBe(1)
})

test('a thread that breaks or is stopped fails its requests, and is replaced', async () => {
  using thread = new TaskThread<string, number>(options)
  expect(await thread.run('throw').catch(String)).toContain('broken')
  const open = thread.run('').catch(String)
  thread.stop()
  expect(await open).toContain('stopped')
  expect(await thread.run('')).toBe(1)
  thread[Symbol.dispose]()
  expect(await thread.run('').catch(String)).toContain('closed')
})
