import { expect, test } from 'bun:test'
import { FndError } from '../../src/base/errors.ts'
import type { InstanceEvent } from '../../src/exec/observers.ts'
import type { ProcessReport } from '../../src/processes/reports.ts'
import { InstanceHistory } from '../../src/uptime/instance-history.ts'
import { drainObstacle, safeModeObstacle, unfitObstacle } from '../../src/uptime/report.ts'
import { type Facts, type Goal, stateOf } from '../../src/uptime/state.ts'

const web: Goal = { path: 'shop/web', type: 'web', count: 1 }
const nothing: Facts = { nodes: [], processes: [], unplaced: [], isIncomplete: false }
const error = new FndError('init-failed', { detail: 'password=hunter2' })

/** Plays `kind@second` events of one instance after another, and reports at `atS`. */
function node(events: string, atS: number, key = 'v1') {
  const history = new InstanceHistory()
  for (const [kind, second] of events.split(' ').map(one => one.split('@'))) {
    const end = { reason: 'exit code 1', isFailure: true, error }
    const event = { kind, instanceId: 'a', spec: { key: 'v1' }, ...end }
    history.record(event as unknown as InstanceEvent, Number(second) * 1000)
  }
  return { instances: history.report(key, atS * 1000) }
}

const run = (from: number, to: number) => `starting@${from} ready@${from} gone@${to}`
const up = (from: number) => `starting@${from} ready@${from}`

test.each([
  ['starting@1', 3, 'starting', 2],
  [`${run(0, 4)} starting@4`, 40, 'down', 36],
  [up(2), 9, 'up', 7],
  ['starting@0 start-failed@1 starting@2 start-failed@3 starting@4', 5, 'down', 4],
  [`starting@0 start-failed@1 ${up(2)}`, 5, 'up', 3],
  [`${run(0, 4)} ${up(5)}`, 6, 'up', 1],
  [`${run(0, 4)} ${run(4, 8)} ${up(8)}`, 10, 'crashing', 6],
  [`${run(0, 4)} ${run(4, 8)} ${up(8)}`, 38, 'up', 30],
  [`${run(0, 60)} ${run(60, 120)} ${up(120)}`, 170, 'crashing', 110],
  [`${run(0, 4)} ${run(4, 900)} ${up(900)}`, 901, 'up', 1],
  [`${run(0, 1)} ${up(1)} stopping@2 gone@3 ${up(4)}`, 5, 'up', 1],
  ['starting@0 stopping@1 start-failed@1 starting@2', 3, 'starting', 1],
])('%s is, after %d s, %s for %d s', (events, atS, state, ageS) => {
  const verdict = stateOf(web, { ...nothing, nodes: [node(events, atS)] })
  expect(verdict).toMatchObject({ state, ageMs: ageS * 1000 })
  expect(verdict.reason).not.toContain('hunter2')
})

test('the reports of all nodes decide together', () => {
  const state = (...nodes: Facts['nodes']) =>
    stateOf({ ...web, count: 0 }, { ...nothing, nodes }).state
  const failed = node('starting@0 start-failed@1', 9)
  const slept = node(`${up(2)} stopping@5 gone@5`, 9)
  const full = { ...slept, obstacle: 'no memory' }
  expect(state(failed, node(up(2), 9))).toBe('up')
  expect(state(failed, slept)).toBe('sleeping')
  expect(state(node(run(0, 1), 9), node(run(2, 3), 9))).toBe('crashing')
  expect([state(full, slept), state(full, full)]).toEqual(['sleeping', 'down'])
  expect(stateOf(web, { ...nothing, nodes: [failed], isIncomplete: true }).state).toBe('unknown')
})

test('a service that safe mode keeps down gets no advice about memory', () => {
  const nodes = [{ ...node(`${up(2)} stopping@5 gone@5`, 9), obstacle: safeModeObstacle }]
  expect(stateOf(web, { ...nothing, nodes }).hint).toContain('safe-mode')
})

test('a drained node is an obstacle only if no other node can start the service', () => {
  const ended = node(`${up(2)} stopping@5 gone@5`, 9)
  const drained = { ...ended, obstacle: drainObstacle }
  const verdict = (...nodes: Facts['nodes']) => stateOf(web, { ...nothing, nodes })
  expect(verdict(drained, ended).state).toBe('starting')
  expect(verdict(drained, drained).hint).toContain('undrain')
  expect(verdict(drained, { ...ended, obstacle: 'no memory' }).reason).toBe('no memory')
})

test('a drain ends a crash loop, once the last instance is gone', () => {
  const verdict = (events: string) =>
    stateOf(web, { ...nothing, nodes: [{ ...node(events, 9), obstacle: drainObstacle }] })
  const twoCrashes = `${run(0, 4)} ${run(4, 8)}`
  expect(verdict(twoCrashes)).toMatchObject({ state: 'down', reason: drainObstacle })
  expect(verdict(`${twoCrashes} starting@8`).state).toBe('crashing')
  expect(verdict(`${twoCrashes} ${up(8)}`).state).toBe('crashing')
})

test('a node that cannot run the service gives the reason only if no other reports', () => {
  const ended = node(`${up(2)} stopping@5 gone@5`, 9)
  const unfit = { ...ended, obstacle: unfitObstacle }
  const drained = { ...ended, obstacle: drainObstacle }
  const verdict = (...nodes: Facts['nodes']) => stateOf(web, { ...nothing, nodes })
  expect(verdict(unfit, ended).state).toBe('starting')
  expect(verdict(unfit, drained).reason).toBe(drainObstacle)
  expect(verdict(unfit, unfit)).toMatchObject({ state: 'down', reason: unfitObstacle })
})

test('a service stays down while the next version is tried', () => {
  const nodes = [node('starting@0 start-failed@1', 2, 'v2')]
  expect(stateOf(web, { ...nothing, nodes })).toMatchObject({ state: 'down', isUnproven: true })
})

test('a canary that does not start is named', () => {
  const canaries = [{ version: 'v2', ...node('starting@0 start-failed@1', 2) }]
  const verdict = stateOf(web, { ...nothing, nodes: [{ ...node(up(0), 2), canaries }] })
  expect(verdict).toMatchObject({ state: 'down', reason: expect.stringContaining('v2') })
})

test('after a crash, the next instance has to get further', () => {
  const at = (atS: number) =>
    stateOf(web, { ...nothing, nodes: [node(`${run(0, 4)} ${up(5)}`, atS)] })
  expect([at(9).isUnproven, at(12).isUnproven]).toEqual([true, false])
})

test('a volume that stays busy, or is lost, takes its service down', () => {
  const state = (isBusy: boolean, ageMs: number) =>
    stateOf(web, { ...nothing, volume: { isBusy, ageMs, reason: '' } }).state
  expect([state(true, 1000), state(true, 60_000), state(false, 0)]).toEqual([
    'starting',
    'down',
    'down',
  ])
})

test('a worker type is up only if all of its processes are', () => {
  const one: ProcessReport = {
    fnId: 'f',
    name: 'mail.1',
    state: 'running',
    pid: 1,
    restarts: 0,
    lastExit: null,
  }
  const state = (count: number, facts: Partial<Facts>) =>
    stateOf({ ...web, type: 'mail', count }, { ...nothing, processes: [one], ...facts }).state
  const unplaced = [{ fnId: 'f', name: 'mail.2', reason: 'no memory', ageMs: 0 }]
  expect([state(1, {}), state(2, {}), state(2, { unplaced })]).toEqual([
    'up',
    'starting',
    'waiting',
  ])
  expect(state(1, { processes: [{ ...one, crashes: 3 }] })).toBe('crashing')
  expect([state(0, {}), state(0, { processes: [] })]).toEqual(['stopping', 'stopped'])
})

test('a stop is not confirmed while a connected node has not reported', () => {
  const state = (isIncomplete: boolean) =>
    stateOf({ ...web, stoppedAgeMs: 0 }, { ...nothing, isIncomplete }).state
  expect([state(false), state(true)]).toEqual(['stopped', 'unknown'])
})
