import { expect, test } from 'bun:test'
import { findRegressions } from '../../../src/cli/checks/regressions.ts'
import type { WireService } from '../../../src/wire/services.ts'

type Fields = Partial<WireService>

const up = { fn_id: 'a', function: 'shop/web', type: 'web', state: 'up', is_settled: true }
const status = (value: number, path = '/'): Fields => ({ check: { path, status: value } })
const starting = (reason: string): Fields => ({ state: 'starting', is_settled: false, reason })
const crashing: Fields = { state: 'crashing' }

test.each<[string, Fields, Fields, boolean, boolean]>([
  ['a page that begins to fail', status(302), status(500), false, true],
  ['a page that stops responding', status(200), status(0), false, true],
  ['a page that has failed before', status(503), status(500), true, false],
  ['another health path', status(200, '/up'), status(500), true, false],
  ['a neighbour that crashes', {}, crashing, false, true],
  ['a neighbour that starts after a crash', {}, starting('it exited with code 1'), false, true],
  ['a worker whose node stops', {}, starting('0 of 1 running'), false, false],
  ['a service that has crashed before', crashing, crashing, true, false],
  ['a worker that is turned on, and crashes', { state: 'stopped' }, crashing, true, true],
  ['a worker that waits for memory', {}, { state: 'waiting' }, true, false],
  ['a service that the command has stopped', {}, { state: 'stopped' }, false, false],
])('%s', (_, old, now, isChanged, isBroken) => {
  const listOf = (fields: Fields) => [{ ...up, ...fields } as WireService]
  const comparison = { before: listOf(old), changedIds: isChanged ? ['a'] : [], tookMs: 0 }
  expect(findRegressions(comparison, listOf(now))).toHaveLength(Number(isBroken))
})
