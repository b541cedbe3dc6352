import { afterEach, expect, jest, test } from 'bun:test'
import { BufferBudget, budgetBytesFor, Claim } from '../../src/base/buffers.ts'

afterEach(() => void jest.useRealTimers())

/** A budget of 1,000 bytes, of which an app may hold 750. */
function setUp() {
  const budget = new BufferBudget()
  budget.setLimit(1000)
  const closed: string[] = []
  const hold = (app: string, bytes: number) => {
    const shed = () => {
      closed.push(`${app} ${claim.bytes}`)
      claim.resize(0)
    }
    const claim: Claim = new Claim({ shed }, app, budget)
    claim.resize(bytes)
    return claim
  }
  return { budget, closed, hold }
}

test.each([
  [512, 64],
  [2000, 200],
  [64_000, 1024],
])('a node of %d MiB has a budget of %d MiB', (memory, budget) => {
  expect(budgetBytesFor(memory * 2 ** 20)).toBe(budget * 2 ** 20)
})

test('an app is slowed down, then refused, and then loses its largest holders', async () => {
  const { budget, closed, hold } = setUp()
  const stateOf = (app: string) => [budget.isTight(app), budget.isSpent(app)]
  hold('other', 50)
  hold('crowd', 100)
  hold('crowd', 250)
  expect(stateOf('crowd')).toEqual([false, false])
  hold('crowd', 200)
  expect(stateOf('crowd')).toEqual([true, false])
  hold('crowd', 150)
  expect([stateOf('crowd'), stateOf('other')]).toEqual([
    [true, true],
    [false, false],
  ])
  hold('crowd', 60)
  expect(closed).toEqual([])
  await Promise.resolve()
  expect([closed, budget.bytes]).toEqual([['crowd 250'], 560])
})

test('a full node closes holders of the app that has the most', async () => {
  const { closed, hold } = setUp()
  hold('small', 400)
  for (const bytes of [210, 220, 230]) hold('large', bytes)
  await Promise.resolve()
  expect(closed).toEqual(['large 230'])
})

test('a holder whose closing would free nothing stays', async () => {
  const { closed, hold } = setUp()
  hold('app', 600).holder = undefined
  hold('app', 200)
  await Promise.resolve()
  expect(closed).toEqual(['app 200'])
})

test('the budget shrinks with the free memory of the host, to a quarter at most', () => {
  const { budget, closed, hold } = setUp()
  for (const bytes of [50, 100, 300]) hold('app', bytes)
  expect(budget.fitInto(5000)).toBe(false)
  expect(budget.fitInto(-5000)).toBe(true)
  expect([closed, budget.bytesMax]).toEqual([['app 300'], 250])
  budget.fitInto(5000)
  expect(budget.bytesMax).toBe(1000)
})

test('in a tight share all get their turn to read, the largest first', () => {
  jest.useFakeTimers()
  const { hold } = setUp()
  const reads: number[] = []
  for (const bytes of [61, 66, 63, 64, 65, 62, 67])
    hold('app', bytes).whenReadable(() => reads.push(bytes))
  for (const bytes of [1, 5, 2, 4, 3]) hold('app', bytes).whenReadable(() => reads.push(bytes))
  expect(reads).toEqual([61, 66, 63, 64, 65])
  jest.advanceTimersByTime(10)
  expect(reads.slice(5)).toEqual([67, 62, 5, 4])
  jest.advanceTimersByTime(10)
  expect(reads.slice(9)).toEqual([3, 2, 1])
})
