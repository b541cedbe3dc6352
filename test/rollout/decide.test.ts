/** What the simulation does not reach: long outages, and workers that were down or lack room. */
import { expect, test } from 'bun:test'
import type { Rollout } from '../../src/model/deploys/rollout.ts'
import { decide, homeWaitMs, type NodeReport } from '../../src/rollout/decide.ts'
import type { WorkerReport } from '../../src/rollout/workers.ts'
import { partOf } from '../sim/control/partial.ts'

function decisionOf(report: Partial<NodeReport>, quietMs: number, excused: string[] = []) {
  const rollout = partOf<Rollout>({ id: 'r', steps: {}, workers: { excused, areSwitched: true } })
  const reports: NodeReport[] = [{ node: 1, state: 'ready', old: 'idle', ...report }]
  return decide('f', rollout, reports, { ageMs: quietMs, quietMs })?.type
}

function workersIn(...states: WorkerReport['state'][]): Partial<NodeReport> {
  return { workers: states.map((state, at) => ({ name: `worker.${at + 1}`, state })) }
}

test('a rollout fails if the home of its volume stays away', () => {
  expect(decisionOf({ state: 'unable', home: 2 }, homeWaitMs - 1)).toBeUndefined()
  expect(decisionOf({ state: 'unable', home: 2 }, homeWaitMs)).toBe('rollout.fail')
})

test('as many copies of a type may fail as did before', () => {
  expect(decisionOf(workersIn('failed', 'started'), 0, ['worker.2'])).toBe('rollout.finish')
  expect(decisionOf(workersIn('failed', 'failed'), 0, ['worker.2'])).toBe('rollout.fail')
  expect(decisionOf(workersIn('failed'), 0, ['clock.1'])).toBe('rollout.fail')
})

test('a worker without room fails a change only if nothing else would run', () => {
  expect(decisionOf(workersIn('absent'), 0)).toBeUndefined()
  expect(decisionOf(workersIn('absent'), 60_000)).toBe('rollout.finish')
  expect(decisionOf(workersIn('unplaced'), 0)).toBe('rollout.finish')
  expect(decisionOf({ ...workersIn('unplaced'), hasOnlyWorkers: true }, 0)).toBe('rollout.fail')
})
