import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { assignProcesses, type ProcessHost } from '../../src/lb/process-assignment.ts'
import { seed } from '../seed.ts'

const workers = (length: number, unfit: number[] = []) =>
  Array.from({ length }, (_, at) => ({ fnId: 'f', name: `worker.${at + 1}`, memoryMb: 100, unfit }))

function host(node: number, memoryMbAvailable: number, states: Record<number, string> = {}) {
  const processes = Object.entries(states).map(([n, state]) => ({
    fnId: 'f',
    name: `worker.${n}`,
    state,
  }))
  return { node, memoryMbAvailable, processes }
}

const changesOf = (...args: Parameters<typeof assignProcesses>) =>
  assignProcesses(...args).changes.map(one => `${one.do} ${one.name} on ${one.node}`)

test('missing processes are spread over the nodes that have room and the runtime', () => {
  const hosts = [host(1, 900, { 2: 'running' }), host(2, 100), host(3, 99), host(4, 900)]
  expect(changesOf(workers(4, [4]), hosts)).toEqual([
    'start worker.1 on 2',
    'start worker.3 on 1',
    'start worker.4 on 1',
  ])
})

test('after a partition, the double that is not running stops', () => {
  const hosts = [host(1, 0, { 1: 'backoff' }), host(2, 0, { 1: 'running' })]
  expect(changesOf(workers(1), hosts)).toEqual(['stop worker.1 on 1'])
})

test('a process that is stopping is not replaced yet, and is no double', () => {
  const hosts = [host(1, 0, { 1: 'stopping', 2: 'stopping' }), host(2, 900, { 2: 'running' })]
  expect(changesOf(workers(2), hosts)).toEqual([])
})

test(`one round places each process once, or no node has room for it (seed ${seed})`, async () => {
  const node = fc.tuple(fc.nat(500), fc.uniqueArray(fc.integer({ min: 1, max: 8 })))
  const property = fc.property(fc.array(node, { maxLength: 5 }), nodes => {
    const before = nodes.map(([mb, numbers], id) =>
      host(id, mb, Object.fromEntries(numbers.map(n => [n, 'running']))),
    )
    const { changes, unplaced } = assignProcesses(workers(8), before)
    const after = before.map(({ node, memoryMbAvailable, processes }): ProcessHost => {
      const own = changes.filter(change => change.node === node)
      const started = own.filter(change => change.do === 'start')
      const kept = processes.filter(({ name }) => !own.some(change => change.name === name))
      return {
        node,
        memoryMbAvailable: memoryMbAvailable - 100 * started.length,
        processes: [...kept, ...started.map(one => ({ ...one, state: 'running' }))],
      }
    })
    const names = [...after.flatMap(one => one.processes), ...unplaced].map(one => one.name)
    expect(names.sort()).toEqual(workers(8).map(one => one.name))
    for (const { memoryMbAvailable } of after) {
      expect(memoryMbAvailable).toBeWithin(0, unplaced.length > 0 ? 100 : 501)
    }
    expect(assignProcesses(workers(8), after).changes).toEqual([])
  })
  await fc.assert(property, { seed })
})

test('a process goes where the quota of its app has room', () => {
  const quota = { appId: 'app', memoryMb: 200, callsMb: 0 }
  const wanted = ['w.1', 'w.2'].map(name => ({ fnId: 'f', name, memoryMb: 128, quota, unfit: [] }))
  const { changes, unplaced } = assignProcesses(wanted, [
    { node: 1, memoryMbAvailable: 9000, quotaRoomMb: { app: 100 }, processes: [] },
    { node: 2, memoryMbAvailable: 1000, processes: [] },
  ])
  expect([changes.map(({ node }) => node), unplaced.length]).toEqual([[2], 1])
})

test('the process of a lost node does not take the last room for calls', () => {
  const quota = { appId: 'app', memoryMb: 256, callsMb: 128 }
  const wanted = [1, 2, 3].map(n => ({
    fnId: 'f',
    name: `w.${n}`,
    memoryMb: 128,
    quota,
    unfit: [],
  }))
  const hosts = [1, 2].map(node => ({
    node,
    memoryMbAvailable: 9000,
    quotaRoomMb: { app: 128 },
    processes: [{ fnId: 'f', name: `w.${node}`, state: 'running' }],
  }))
  const unplaced = wanted.slice(2).map(one => ({ ...one, needMb: 128 }))
  expect(assignProcesses(wanted, hosts)).toEqual({ changes: [], unplaced })
})

test('a worker counts what its node has measured, and otherwise its limit', () => {
  const wanted = workers(5)
  const needsMb = { [`${wanted[0]?.fnId} worker`]: 30 }
  const { changes, unplaced } = assignProcesses(wanted, [
    { node: 1, memoryMbAvailable: 110, needsMb, processes: [] },
    { node: 2, memoryMbAvailable: 110, processes: [] },
  ])
  expect(changes.map(({ node }) => node).sort()).toEqual([1, 1, 1, 2])
  expect(unplaced).toMatchObject([{ needMb: 30 }])
})
