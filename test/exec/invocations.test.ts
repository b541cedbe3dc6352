import { expect, test } from 'bun:test'
import { ActiveCall } from '../../src/exec/calls/active-call.ts'
import type { FnSpec } from '../../src/exec/driver.ts'
import { CallCounter } from '../../src/exec/invocations.ts'
import { FnMetrics } from '../../src/metrics/fn-metrics.ts'

const spec = { fnId: 'f', key: 'k1' } as FnSpec

function callOf(own: FnSpec): ActiveCall {
  const keeper = {
    onResponse: () => undefined,
    release: () => undefined,
    dismissCaller: () => undefined,
    placeElsewhere: () => undefined,
  }
  const request = {
    headers: '',
    body: null,
    length: undefined,
    caller: { signal: new AbortController().signal },
    onResponse: () => undefined,
    onFailure: () => undefined,
  }
  return new ActiveCall(keeper, 'c', own, request, 0)
}

test('versions of a function share metrics, which are removed with it', () => {
  const created: FnMetrics[] = []
  const counter = new CallCounter(() => {
    const names = { appId: 'a', appName: 'a', fnId: 'f', fnName: 'f' }
    created.push(new FnMetrics(names))
    return created.at(-1) ?? new FnMetrics(names)
  })
  counter.queued(spec)
  counter.queued({ ...spec, key: 'k2' })
  expect(created.map(one => one.calls)).toEqual([2])
  counter.placed(callOf(spec))
  const refused = callOf(spec)
  refused.respondedMs = 40
  counter.refused(refused, 'busy')
  const samples = [...(created[0]?.waitMs.samples('wait', {}) ?? [])]
  expect(samples.find(one => one.metricName === 'wait_sum')?.value).toBe(40)
  counter.forget('f')
  // A call that outlives its function neither recreates its series nor counts below zero.
  counter.refused(callOf(spec), 'busy')
  expect(created.map(({ running, waiting }) => ({ running, waiting }))).toEqual([
    { running: 1, waiting: 0 },
  ])
})
