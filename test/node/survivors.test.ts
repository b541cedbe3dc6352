/** What a node does with a surviving container, depending on what has happened without it. */
import { expect, test } from 'bun:test'
import { setImmediate } from 'node:timers/promises'
import { FndError } from '../../src/base/errors.ts'
import { tcpSetting } from '../../src/model/network/private-ports.ts'
import type { Annotations } from '../../src/model/objects.ts'
import { pathsAnnotation } from '../../src/model/volumes/volume-settings.ts'
import { SurvivorAdoption, type SurvivorsDeps } from '../../src/node/survivors.ts'
import { leaseMs } from '../../src/volumes/decide.ts'
import { dbLabel, FakeDaemon } from '../exec/docker/fake-daemon.ts'
import { virtualTime } from '../virtual-time.ts'

const [thisNode, otherNode] = [1, 2]
const unchanged = {
  annotations: pathsAnnotation(['/data']) as Annotations,
  process: 'web',
  version: dbLabel.version,
  home: thisNode as number | undefined,
  nodes: [thisNode, otherNode],
  runsElsewhere: false,
  isSafeMode: false,
  dockerTimeoutMs: 30_000,
  majority: 'heard' as 'heard' | 'reachable' | 'unreachable',
  catchUp: (): Promise<void> => Promise.resolve(),
}
type Situation = Partial<typeof unchanged>

const cache = { annotations: { [tcpSetting]: '"6379"' }, home: undefined }
const failover = { annotations: { ...unchanged.annotations, 'fnd.io/volume-failover': 'true' } }
const cutOff = { catchUp: () => new Promise<void>(() => undefined) }

/** Returns `adopts`, `waits`, or the reason for which the container was stopped. */
async function decide(situation: Situation, waitedMs = 500): Promise<string> {
  const given = { ...unchanged, ...situation }
  await using daemon = new FakeDaemon()
  daemon.add({ process: given.process })
  const { survivors } = daemon.launcher
  await survivors.find()
  const { clock, advance } = virtualTime()
  const route = { app: { name: 'shop' }, fn: { name: 'db', annotations: given.annotations } }
  const specOf = () => ({ lastingKey: given.version, concurrency: 1 })
  const outcomes = new Set<string>()
  const adopt = () => outcomes.add('adopts')
  const peer = { isLocal: false, hasInstances: given.runsElsewhere, paused: 0 }
  const readBarrier = {
    confirmedMs: given.majority === 'heard' ? 0 : Number.NEGATIVE_INFINITY,
    async linearize() {
      if (given.majority === 'unreachable') throw new FndError('no-quorum')
      this.confirmedMs = 0
    },
  }
  using adoption = new SurvivorAdoption({
    log: { info: ({ reason }: { reason: string }) => outcomes.add(reason) },
    cluster: {
      clock,
      readBarrier,
      nodeId: thisNode,
      safeMode: { isOn: given.isSafeMode },
      store: {
        versions: { byId: () => route },
        routes: { fnById: () => route, fnsOfApp: () => [route] },
        state: { nodes: () => given.nodes },
      },
    },
    exec: {
      docker: {
        driver: { survivors },
        engine: { deadlineMsOf: (ms: number) => Math.max(ms, given.dockerTimeoutMs) },
      },
      runner: { memory: { admitSurvivors: () => undefined } },
      specs: { of: specOf },
      invocations: { specOf, prewarm: adopt },
      volumes: { homeOf: () => given.home, admits: () => (given.home ?? thisNode) === thisNode },
    },
    balancer: { explain: () => ({ seen: [peer] }) },
    processes: { countsOf: () => new Map([['worker', 1]]), startHere: adopt },
    current: given.catchUp(),
  } as unknown as SurvivorsDeps)
  adoption.start()
  await setImmediate()
  advance(waitedMs)
  const outcome = [...outcomes].join() || 'waits'
  expect(survivors.list()[0]?.isStopping).toBe(!['adopts', 'waits'].includes(outcome))
  return outcome
}

test.each<[string, Situation, string]>([
  ['an unchanged database', {}, 'adopts'],
  ['a volume on another node', { home: otherNode }, 'its volume has moved'],
  ['a volume without a home', { home: 0 }, 'waits'],
  ['a new version', { version: 'v2' }, 'its service has changed'],
  ['a worker that is still wanted', { process: 'worker.1' }, 'adopts'],
  ['one worker too many', { process: 'worker.2' }, 'its service was scaled down'],
  ['a private port that no other node serves', cache, 'adopts'],
  [
    'a private port that another node serves',
    { ...cache, runsElsewhere: true },
    'another node has taken over its service',
  ],
  ['safe mode', { isSafeMode: true }, 'waits'],
  ['routes that may be stale', cutOff, 'waits'],
  ['stale routes with another version', { ...cutOff, version: 'v0' }, 'waits'],
  ['a failure to catch up', { catchUp: () => Promise.reject(new Error('no leader')) }, 'waits'],
])('the decision for %s', async (_, situation, outcome) => {
  expect(await decide(situation)).toBe(outcome)
})

test.each<[string, Situation, number]>([
  ['a volume that fails over', failover, leaseMs],
  ['a private port', cache, leaseMs],
  ['a volume that stays', {}, 60_000],
  ['a volume on a slow server', { dockerTimeoutMs: 300_000 }, 300_000],
  ['a failover on a slow server', { ...failover, dockerTimeoutMs: 300_000 }, leaseMs],
  ['the only node', { ...failover, nodes: [thisNode] }, 60_000],
])('the wait without a majority is limited for %s', async (_, situation, limitMs) => {
  const given = { ...situation, ...cutOff }
  expect(await decide(given, limitMs - 200)).toBe('waits')
  expect(await decide(given, limitMs + 200)).toBe(`it was not adopted within ${limitMs / 1000} s`)
})

test.each<[string, Situation]>([
  ['a worker', { process: 'worker.1', annotations: {}, home: undefined }],
  ['a private port', cache],
])('%s is adopted only once a majority has responded', async (_, situation) => {
  const alone = await decide({ ...situation, majority: 'unreachable' }, leaseMs + 200)
  expect(alone).toBe('it was not adopted within 10 s')
  expect(await decide({ ...situation, majority: 'reachable' })).toBe('adopts')
})
