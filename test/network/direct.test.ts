/** The decisions of the direct path. test/system/docker/direct-path.test.ts has the path itself. */
import { expect, test } from 'bun:test'
import type { Address } from '../../src/base/parse/address.ts'
import { TCP_ESTABLISHED, TCP_FIN_WAIT2, TCP_LISTEN } from '../../src/linux/constants.ts'
import type { TcpSocket } from '../../src/linux/tcp-sockets.ts'
import { choosePath, type Path, type PathFacts } from '../../src/network/direct/choice.ts'
import {
  acceptedFrom,
  directSocketsOf,
  withoutPeerIn,
} from '../../src/network/direct/connections.ts'
import {
  expiryOf,
  lastingObstacleOf,
  resultOf,
  type TrialResult,
} from '../../src/network/direct/trial-results.ts'

const service = { hasVolume: true, failsOver: false }
const instance = { isContainer: true, isClientItself: false, isReachable: true }

test.each<[string, Path, Partial<PathFacts>]>([
  ['a ready container with a volume', 'direct', {}],
  ['a server that is starting, or on another node', 'relay', { ready: [] }],
  ["a replica group's name", 'relay', { service: undefined }],
  ['a service without a volume', 'relay', { service: { ...service, hasVolume: false } }],
  ['a volume with automatic failover', 'relay', { service: { ...service, failsOver: true } }],
  ['several instances', 'relay', { ready: [instance, instance] }],
  ['a process', 'relay', { ready: [{ ...instance, isContainer: false, isReachable: undefined }] }],
  ['the client itself', 'relay', { ready: [{ ...instance, isClientItself: true }] }],
  ['a path that is untried', 'trial', { ready: [{ ...instance, isReachable: undefined }] }],
  ['a path that has failed its trial', 'relay', { ready: [{ ...instance, isReachable: false }] }],
])('%s: %s', (_, path, facts) => {
  expect(choosePath({ service, ready: [instance], ...facts })).toBe(path)
})

const blocked = { isRefused: false, detail: 'blocked' }
/** Returns the result after trials that have passed (`+`) or failed (`-`). */
const after = (trials: string): TrialResult =>
  [...trials].reduce<TrialResult | undefined>(
    (previous, one) => resultOf(previous, one === '+' ? undefined : blocked),
    undefined,
  ) ?? expect.unreachable()

test.each<[string, string, boolean]>([
  ['+', 'hold', false],
  ['-', 'repeat', false],
  ['---', 'repeat', false],
  ['----', 'hold', true],
  ['+-', 'repeat', true],
  ['+----', 'hold', true],
  ['----+', 'hold', false],
  ['----+-', 'repeat', true],
])('after the trials %s, the next is by %s, and reporting is %p', (trials, action, isReported) => {
  expect<string>(expiryOf(after(trials), true).action).toBe(action)
  expect(lastingObstacleOf(after(trials)) !== undefined).toBe(isReported)
})

test('no result counts for a minute, also if no connection can wait for a trial', () => {
  for (const canHold of [true, false])
    expect(expiryOf(after('+'), canHold).afterMs).toBeLessThan(60_000)
  expect(expiryOf(after('+'), false).action).toBe('repeat')
})

const [synSent, closeWait] = [2, 8]

function socket(local: string, remote: string, state: number = TCP_ESTABLISHED): TcpSocket {
  const addressOf = (text: string): Address => {
    const [host = '', port] = text.split(':')
    return { host, port: Number(port) }
  }
  return { local: addressOf(local), remote: addressOf(remote), state, inode: 1 }
}

test("a server's direct connections are those that it has accepted from a client", () => {
  const direct = socket('10.0.0.3:5432', '10.0.0.2:40000')
  const sockets = [
    socket('0.0.0.0:5432', '0.0.0.0:0', TCP_LISTEN),
    direct,
    socket('10.0.0.3:5432', '10.0.0.1:40000'),
    socket('10.0.0.3:41000', '10.0.0.2:80'),
    socket('10.0.0.3:5432', '10.0.0.2:40001', closeWait),
  ]
  expect(acceptedFrom(sockets, new Set(['10.0.0.2']))).toEqual([direct])
})

test("a client's orphans are neither relayed, nor waiting, nor known to a server", () => {
  const served = socket('10.0.0.2:40000', '127.1.1.1:5432')
  const orphans = [
    socket('10.0.0.2:40001', '10.251.248.1:5432'),
    socket('10.0.0.2:40002', '127.1.1.1:5432', TCP_FIN_WAIT2),
  ]
  const others = [
    socket('10.0.0.2:40001', '127.2.2.2:6379'),
    socket('127.2.2.2:33333', '10.0.0.2:40001'),
    socket('10.0.0.2:40003', '127.1.1.1:5432', synSent),
    socket('10.0.0.2:40004', '127.1.1.1:5432', closeWait),
    socket('10.0.0.2:40005', '192.0.2.1:443'),
    socket('10.0.0.2:40007', '10.251.252.1:443'),
    socket('127.0.0.1:40006', '127.1.1.1:5432'),
  ]
  const siblings = { address: '10.251.248.0', prefixLength: 22 }
  const direct = directSocketsOf([served, ...orphans, ...others], '10.0.0.2', siblings)
  expect(direct).toEqual([served, ...orphans])
  expect(withoutPeerIn(direct, [socket('10.0.0.3:5432', '10.0.0.2:40000')])).toEqual(orphans)
})
