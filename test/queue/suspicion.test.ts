import { expect, test } from 'bun:test'
import { FndError } from '../../src/base/errors.ts'
import type { SharedFault } from '../../src/exec/calls/call-end.ts'
import { isExcused, isolationOf, sharedFaultError, suspicionOf } from '../../src/queue/suspicion.ts'
import type { CallRow } from '../../src/store/queue/rows.ts'

const outOfMemory = new FndError('function-out-of-memory').message

test.each([
  [[], undefined],
  [['The node was lost'], undefined],
  [['error receiving function response', 'Timed out'], 'crash'],
  [[sharedFaultError('crash', outOfMemory), 'The node was lost'], 'crash'],
  [[sharedFaultError('block', 'Timed out'), 'Timed out'], 'block'],
  [['Timed out'], 'hang'],
  [['Timed out', 'The function responded with status 500'], undefined],
] as const)('the recorded errors %j raise the suspicion %p', (errors, suspicion) => {
  const attempts = errors.map(error => ({ startedMs: 0, endedMs: 0, nodeId: 1, status: 0, error }))
  expect(suspicionOf({ attempts })).toBe(suspicion)
})

test.each([
  ['crash', {}, 'instance'],
  ['hang', {}, 'instance'],
  ['crash', { isCapped: true }, 'exclusive'],
  ['crash', { instancesMin: 2 }, 'exclusive'],
  ['crash', { memoryMb: 200 }, 'exclusive'],
  ['block', { isCapped: true }, 'exclusive'],
  ['hang', { isCapped: true }, undefined],
] as const)('a suspected %s of a function with %j is isolated by %p', (suspicion, own, way) => {
  const spec = { memoryMb: 128, instancesMin: 0, isCapped: false, ...own }
  expect(isolationOf(suspicion, spec, 256)).toBe(way)
})

test.each([
  ['crash block crash block', 'crash'],
  ['block block crash block crash', 'block crash'],
])('of the shared faults %p, only %p are not counted', (faults, excused) => {
  const attempts: CallRow['attempts'][number][] = []
  const uncounted = (faults.split(' ') as SharedFault[]).filter(fault => {
    const cause = fault === 'crash' ? outOfMemory : 'Timed out'
    const isFree = isExcused(fault, suspicionOf({ attempts }))
    const error = isFree ? sharedFaultError(fault, cause) : cause
    attempts.push({ startedMs: 0, endedMs: 0, nodeId: 1, status: 0, error })
    return isFree
  })
  expect(uncounted.join(' ')).toBe(excused)
})
