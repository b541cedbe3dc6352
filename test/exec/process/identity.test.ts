import { expect, test } from 'bun:test'
import {
  fixedHostNameOf,
  Identities,
  type Named,
  pidOf,
} from '../../../src/exec/process/identity.ts'

function smallestGapOf(pids: readonly number[]): number {
  const sorted = pids.toSorted((a, b) => a - b)
  return Math.min(...sorted.slice(1).map((pid, at) => pid - (sorted[at] ?? 0)))
}

test.each([
  [32_768, 32, 63],
  [32_768, 1024, 1],
  [4_194_304, 1024, 255],
])('below %d, %d sandboxes on each node are at least %d pids apart', (pidMax, count, gap) => {
  const pids = [1, 2, 3, 7, 12, 15, 16].flatMap(nodeId =>
    Array.from({ length: count }, (_, index) => pidOf(nodeId, index, pidMax)),
  )
  expect(smallestGapOf(pids)).toBeGreaterThanOrEqual(gap)
  expect(Math.min(...pids)).toBeGreaterThanOrEqual(300)
  expect(Math.max(...pids)).toBeLessThan(pidMax)
})

test('nodes that share a range of pids use different ones', () => {
  const pids = [1, 17, 33].flatMap(nodeId =>
    Array.from({ length: 64 }, (_, index) => pidOf(nodeId, index, 32_768)),
  )
  expect(smallestGapOf(pids)).toBeGreaterThan(0)
})

test('an identity is used again only after its release', () => {
  const identities = new Identities(() => 2, 32_768)
  const [first, second] = [identities.take(undefined), identities.take(undefined)]
  expect(first.hostName).toMatch(/^fnd-[\da-f]{6}-2-1$/)
  expect(second.hostName).not.toBe(first.hostName)
  expect(second.pid).not.toBe(first.pid)
  first[Symbol.dispose]()
  expect(identities.take(undefined)).toMatchObject({ pid: first.pid, hostName: first.hostName })
})

test.each<[Partial<Named>, string | undefined]>([
  [{ holdsState: false }, undefined],
  [{ holdsState: false, purpose: 'worker', process: 'worker.1' }, undefined],
  [{}, 'localhost'],
  [{ purpose: 'exec', process: 'exec' }, 'localhost'],
  [{ purpose: 'worker', process: 'worker.2' }, 'fnd-db-worker-2'],
  [{ isService: false }, 'localhost'],
  [{ isService: false, instancesMax: 2 }, undefined],
])('the fixed host name for %j is %p', (given, name) => {
  const database = { fnName: 'db', isService: true, holdsState: true, instancesMax: 1 }
  expect(fixedHostNameOf({ ...database, purpose: 'instance', process: 'web', ...given })).toBe(name)
})
