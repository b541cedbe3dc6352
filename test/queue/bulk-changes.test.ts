import { expect, test } from 'bun:test'
import { BulkChanges } from '../../src/queue/bulk-changes.ts'
import type { CallFilter } from '../../src/queue/call-filter.ts'
import { type ChangeOptions, QueuedCalls, type QueuedCallsDeps } from '../../src/queue/calls.ts'
import { digest } from '../../src/queue/envelope.ts'
import type { QueueCommand } from '../../src/store/queue/commands.ts'
import { aCall, limits } from '../store/queue/calls.ts'
import { memoryQueue } from './memory-queue.ts'

const idOf = (number: number) => String(number).padStart(26, '0')

/** 2,500 calls of `f`, more than two log entries hold. Every tenth has a key, and 1 to 3 run. */
function setUp() {
  const queue = Object.assign(memoryQueue(), { onChange() {} })
  const room = { ...limits, waitingMax: 1e6, bytesMax: 1e9, doneMax: 1e6 }
  const commit = async (command: QueueCommand) =>
    queue.apply({ ...command, limits: room } as QueueCommand)
  const given = Array.from({ length: 2500 }, (_, at) =>
    aCall(idOf(at), { waitingMax: 1e6, orderKey: at % 10 === 0 ? digest('müller') : '' }),
  )
  queue.apply({ type: 'keep', atMs: 0, limits: room, calls: given })
  const linearize = async () => {}
  const calls = new QueuedCalls({
    queue,
    linearize,
    leader: { commit },
    reachable: () => [1],
    consumer: () => ({ running: async () => ({ [idOf(1)]: 1, [idOf(2)]: 1, [idOf(3)]: 1 }) }),
    policyOf: () => ({ keepResultsMs: 1000 }),
  } as unknown as QueuedCallsDeps)
  const functions = { successorOf: () => undefined, limitsOf: () => ({ runningMax: 1 }) }
  const find = async (filter: Omit<CallFilter, 'fnIds'>, max = 100) => {
    const numbers: number[] = []
    for (let after: string | undefined = ''; after !== undefined;) {
      const { views, next } = await calls.list({ fnIds: undefined, ...filter }, max, after)
      numbers.push(...views.map(({ id }) => Number(id)))
      after = next
    }
    return numbers
  }
  return { queue, calls, find, bulk: new BulkChanges({ queue, calls, functions, linearize }) }
}

test('a search finds each matching call once, across pages', async () => {
  const { find } = setUp()
  expect(await find({ states: ['running'] }, 2)).toEqual([3, 2, 1])
  expect(await find({ key: 'müller', states: ['waiting'] })).toEqual(
    Array.from({ length: 250 }, (_, at) => 2490 - at * 10),
  )
  expect(await find({ key: 'other' })).toEqual([])
})

test('calls are counted beyond a page, as a change would find them', async () => {
  const { bulk } = setUp()
  const fnIds = undefined
  expect(await bulk.count({ fnIds, states: ['waiting'] })).toBe(2497)
  expect(await bulk.count({ fnIds, states: ['waiting'], key: 'müller' })).toBe(250)
  expect(await bulk.count({ fnIds, states: ['failed'] })).toBe(0)
})

test('a change that loses a race is recorded as refused, after its attempt', async () => {
  const { calls } = setUp()
  const records: string[] = []
  const options: ChangeOptions = {
    auditOf: (_, ids) => void records.push(`cancel ${ids}`),
    recordRefusal: async (_, ids) => void records.push(`refused ${ids}`),
  }
  const id = idOf(7)
  // Both requests have read the call before either has changed it.
  const waiting = await calls.get(id)
  await calls.change('cancel', waiting, options)
  await expect(calls.change('cancel', waiting, options)).rejects.toThrow()
  expect(records).toEqual([`cancel ${id}`, `cancel ${id}`, `refused ${id}`])
})

test('waiting calls are cancelled without the running ones, and move in their order', async () => {
  const { queue, bulk } = setUp()
  const fnIds = ['f']
  expect(await bulk.change('cancel', { fnIds, states: ['waiting'] })).toMatchObject({ count: 2497 })
  const cancelled = { fnIds, states: ['cancelled'] } as const
  expect(await bulk.change('redrive', cancelled)).toEqual({ count: 0, skipped: 2497, early: 0 })
  expect(await bulk.change('redrive', cancelled, { toFnId: 'g' })).toEqual({
    count: 2497,
    skipped: 0,
    early: 0,
  })
  expect(queue.functions()).toMatchObject([{ waiting: 3 }, { fnId: 'g', waiting: 2497 }])
  expect(queue.function('f').bytes / 3).toBe(queue.function('g').bytes / 2497)
  const keyed = queue.withKey('g', digest('müller'), 1000).map(({ id }) => Number(id))
  expect(keyed).toEqual(Array.from({ length: 250 }, (_, at) => at * 10))
})
