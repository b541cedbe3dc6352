/** Tests calls whose function's code is on another node: they are held until it is fetched. */
import { expect, test } from 'bun:test'
import { FndError } from '../../../src/base/errors.ts'
import type { CallRequest } from '../../../src/exec/calls/active-call.ts'
import type { FnSpec } from '../../../src/exec/driver.ts'
import { Invocations } from '../../../src/exec/invocations.ts'
import type { FnRoute } from '../../../src/store/state/state.ts'
import { until } from '../../until.ts'

/** The minimum number of instances comes from the spec. */
const annotations = { 'fnd.io/min-instances': '0' }
const routeOf = (id: string, image: string) =>
  ({ app: {}, fn: { id, image, annotations } }) as unknown as FnRoute

function callRequest(signal = new AbortController().signal): CallRequest {
  return {
    headers: '',
    body: null,
    length: undefined,
    caller: { signal },
    onResponse: () => undefined,
    onFailure: () => undefined,
  }
}

interface Limits {
  readonly heldMax?: number
  readonly waitMs?: number
  readonly instancesMin?: number
}

/** Builds `Invocations` over a runner that records its calls, with code that arrives on demand. */
function world({ heldMax = 10, waitMs = 60_000, instancesMin = 0 }: Limits = {}) {
  const runnerCalls: string[] = []
  const localImages = new Set<string>()
  const fetches = new Map<string, ReturnType<typeof Promise.withResolvers<void>>>()
  const specOf = ({ fn }: FnRoute): FnSpec => {
    const width = localImages.has(fn.image) ? 100 : 1
    return { key: `${fn.image}x${width}`, fnId: fn.id, instancesMin } as FnSpec
  }
  const invocations = new Invocations({
    specOf,
    runner: {
      call: spec => void runnerCalls.push(`call ${spec.key}`),
      refuse: (_spec, _request, error) => void runnerCalls.push(`refuse ${error.code}`),
    },
    pool: {
      define: spec => void runnerCalls.push(`define ${spec.key}`),
      needMbOf: spec => spec.memoryMb,
      loadOf: () => undefined,
      prewarm: () => true,
      retire: key => void runnerCalls.push(`retire ${key}`),
    },
    code: {
      isLocal: ({ fn }) => localImages.has(fn.image),
      fetch: ({ fn }) => {
        const known = fetches.get(fn.image) ?? Promise.withResolvers<void>()
        fetches.set(fn.image, known)
        return known.promise
      },
      heldMax,
      waitMs,
    },
  })
  const arrive = async (image: string) => {
    localImages.add(image)
    invocations.codeArrived()
    fetches.get(image)?.resolve()
    await Bun.sleep(0)
  }
  return { runnerCalls, localImages, fetches, invocations, arrive }
}

test('calls wait for the code, and run with its settings', async () => {
  const { runnerCalls, invocations, arrive } = world()
  const route = routeOf('f', 'a')
  invocations.call(route, callRequest())
  invocations.call(route, callRequest())
  expect(runnerCalls).toEqual([])
  expect(invocations.held).toBe(2)
  await arrive('a')
  expect(runnerCalls).toEqual(['define ax100', 'call ax100', 'call ax100'])
  expect(invocations.held).toBe(0)
  invocations.call(route, callRequest())
  expect(runnerCalls.at(-1)).toBe('call ax100')
})

test('a new version retires the old one at once, before its code is fetched', async () => {
  const { runnerCalls, localImages, invocations, arrive } = world()
  localImages.add('a')
  invocations.call(routeOf('f', 'a'), callRequest())
  invocations.routeChanged('f', routeOf('f', 'b'))
  expect(runnerCalls).toEqual(['define ax100', 'call ax100', 'retire ax100'])
  await arrive('b')
  expect(runnerCalls.at(-1)).toBe('define bx100')
})

test('queries about a function without its code leave no state in the pool', () => {
  const { runnerCalls, invocations } = world()
  expect(invocations.specOf(routeOf('f', 'a')).key).toBe('ax1')
  invocations.routeChanged('f', routeOf('f', 'a'))
  expect(runnerCalls).toEqual([])
})

test('minimum instances start when the code arrives', async () => {
  const { runnerCalls, invocations, arrive } = world({ instancesMin: 1 })
  invocations.routeChanged('f', routeOf('f', 'a'))
  invocations.routeChanged('g', routeOf('g', 'a'))
  invocations.routeChanged('g', undefined)
  expect(runnerCalls).toEqual([])
  await arrive('a')
  expect(runnerCalls).toEqual(['define ax100'])
})

test('a held call does not restore the old version of a changed function', async () => {
  const { runnerCalls, invocations, arrive } = world()
  invocations.call(routeOf('f', 'a'), callRequest())
  invocations.routeChanged('f', routeOf('f', 'b'))
  await arrive('b')
  await arrive('a')
  expect(runnerCalls).toEqual(['define bx100', 'call ax100'])
})

test('calls fail with the reason why the code cannot be fetched', async () => {
  const { runnerCalls, fetches, invocations } = world()
  invocations.call(routeOf('f', 'a'), callRequest())
  fetches.get('a')?.reject(new FndError('bundle-unreachable'))
  await Bun.sleep(0)
  expect(runnerCalls).toEqual(['refuse bundle-unreachable'])
})

test('held calls are bounded in number and time, and can be aborted', async () => {
  const many = world({ heldMax: 1 })
  many.invocations.call(routeOf('f', 'a'), callRequest())
  many.invocations.call(routeOf('f', 'a'), callRequest())
  expect(many.runnerCalls).toEqual(['refuse busy'])

  const slow = world({ waitMs: 1 })
  slow.invocations.call(routeOf('f', 'a'), callRequest())
  await until(() => slow.invocations.held === 0)
  expect(slow.runnerCalls).toEqual(['refuse busy'])

  const left = world()
  const caller = new AbortController()
  left.invocations.call(routeOf('f', 'a'), callRequest(caller.signal))
  caller.abort()
  await left.arrive('a')
  expect(left.runnerCalls).toEqual(['define ax100', 'refuse client-gone'])
})
