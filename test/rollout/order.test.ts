import { afterEach, beforeEach, expect, jest, test } from 'bun:test'
import { systemClock } from '../../src/base/time/clock.ts'
import { specOf } from '../../src/exec/specs/spec.ts'
import type { ExclusionReason } from '../../src/lb/candidate.ts'
import { type OrderDeps, ServiceOrder } from '../../src/rollout/order.ts'
import { RouteTable } from '../../src/store/state/routing/routes.ts'
import type { FnRoute } from '../../src/store/state/state.ts'
import { aFn, anApp } from '../store/sample.ts'

beforeEach(() => jest.useFakeTimers())
afterEach(() => jest.useRealTimers())

const hourMs = 3_600_000

/** An app whose service `web` depends on `db`. The test says where `db` is up. */
function openStack() {
  const routes = new RouteTable()
  routes.update([
    { kind: 'app', id: 'A', row: anApp('A') },
    ...[
      aFn('D', 'A', { name: 'db', annotations: { 'fnd.io/tcp': '"5432"' } }),
      aFn('W', 'A', { name: 'web', annotations: { 'fnd.io/depends-on': '"db"' } }),
    ].map(row => ({ kind: 'fn' as const, id: row.id, row })),
  ])
  const db: { upOn?: 'this node' | 'a peer' | undefined; exclusion?: ExclusionReason } = {}
  const serviceSpecOf = ({ app, fn }: FnRoute) =>
    specOf(app, fn, {}, { concurrency: 1, pauseAfterMs: Infinity, isService: true })
  const pool = {
    holdingOf: () => ({ starting: 0, hasFailed: false }),
    tcpPortsOf: () => (db.upOn === 'this node' ? {} : undefined),
  }
  const order = new ServiceOrder({
    cluster: { clock: systemClock, store: { routes } },
    exec: () => ({
      docker: { driver: { survivors: { hasProcess: () => false } } },
      invocations: { specOf: serviceSpecOf },
      runner: { pool },
      specs: { needsInstances: () => true },
    }),
    balancer: () => ({
      explain: () => ({
        seen: [{ free: Number(db.upOn === 'a peer'), running: 0, exclusion: db.exclusion }],
      }),
    }),
    variablesOf: () => ({}),
  } as unknown as OrderDeps)
  return {
    db,
    awaitedByWeb: () => order.serverAwaitedBy(serviceSpecOf(routes.fnById('W') as FnRoute)),
    [Symbol.dispose]: () => order[Symbol.dispose](),
  }
}

test.each(['this node', 'a peer'] as const)(
  'a client waits for its server again after that has recovered on %s',
  upOn => {
    using stack = openStack()
    expect(stack.awaitedByWeb()).toBe('db')
    jest.advanceTimersByTime(hourMs)
    expect(stack.awaitedByWeb()).toBeUndefined()

    // The client runs by now, so no start sees the recovery.
    stack.db.upOn = upOn
    jest.advanceTimersByTime(hourMs)
    expect(jest.getTimerCount()).toBe(0)

    stack.db.upOn = undefined
    expect(stack.awaitedByWeb()).toBe('db')
  },
)

test.each([
  ['lost', 'db'],
  ['silent', 'db'],
  ['draining', undefined],
] as const)(
  'if a %s node has last reported the server up, a client awaits %p',
  (exclusion, name) => {
    using stack = openStack()
    Object.assign(stack.db, { upOn: 'a peer', exclusion })
    expect(stack.awaitedByWeb()).toBe(name)
  },
)
