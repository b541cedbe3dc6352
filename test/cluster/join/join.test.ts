import { afterEach, describe, expect, test } from 'bun:test'
import { X509Certificate } from 'node:crypto'
import { FndError } from '../../../src/base/errors.ts'
import { joinCluster } from '../../../src/cluster/join/client.ts'
import { mintToken } from '../../../src/cluster/join/token.ts'
import { peerNameOf } from '../../../src/cluster/link/identity.ts'
import { failureOf } from '../../failures.ts'
import {
  createFirstCa,
  type JoinMember,
  joinOptions,
  type MemberSettings,
  startMember,
} from './harness.ts'

const running: JoinMember[] = []

afterEach(() => {
  for (const member of running.splice(0)) member.stop()
})

async function member(settings: MemberSettings = {}): Promise<JoinMember> {
  const started = await startMember(settings)
  running.push(started)
  return started
}

const inAnHour = () => Date.now() + 3_600_000

describe('a node joins', () => {
  test('with a token, and receives all that a member needs', async () => {
    const first = await member()
    const token = mintToken(first.ca.pair, inAnHour())
    const result = await joinCluster(joinOptions([first.peers.port], { token }))
    expect(result.clusterId).toBe('test')
    expect(result.nodeId).toBe(11)
    expect(result.adminToken).toBe('admin')
    expect(Buffer.from(result.secretsKey, 'base64')).toEqual(Buffer.from([1, 2, 255]))
    expect(result.nodes).toEqual([{ id: 1 }])
    expect(result.authority).toEqual(first.ca.pair)
    const certificate = new X509Certificate(result.certificate)
    expect(peerNameOf(certificate)).toEqual({ clusterId: 'test', nodeId: 11 })
    const { token: _token, ...request } = first.requests[0] ?? { token: '' }
    expect(request).toMatchObject({ uuid: 'u-1', name: 'second', address: '127.0.0.1:8091' })
  })

  test('from the same machine without a token', async () => {
    const first = await member()
    const result = await joinCluster(joinOptions([first.peers.port]))
    expect(result.nodeId).toBe(11)
  })

  test('through a member that is not the leader', async () => {
    const leader = await member()
    const follower = await member({ nodeId: 2, ca: leader.ca })
    follower.leader = { kind: 'other', address: leader.peers.address }
    const result = await joinCluster(joinOptions([follower.peers.port]))
    expect(result.nodeId).toBe(11)
    expect(follower.requests).toEqual([])
    // The follower sent its approval to the leader as a token.
    expect(leader.requests[0]?.token).toStartWith('fnd-')
  })

  test('once there is a leader', async () => {
    const first = await member()
    first.leader = { kind: 'none' }
    const joining = joinCluster(joinOptions([first.peers.port]))
    await Bun.sleep(300)
    first.leader = { kind: 'self' }
    expect((await joining).nodeId).toBe(11)
  })

  test('although the first address is unreachable', async () => {
    const first = await member()
    const gone = await member()
    gone.stop()
    const options = joinOptions([gone.peers.port, first.peers.port])
    expect((await joinCluster(options)).nodeId).toBe(11)
    expect(options.steps[0]).toMatchObject({ kind: 'trying', reason: 'connection refused' })
  })

  test("although the leader's first commit failed", async () => {
    let tries = 0
    const propose = async () => {
      if (tries++ === 0) throw new FndError('write-overload')
      return { nodeId: 5, nodes: [] }
    }
    const first = await member({ join: { propose } })
    expect((await joinCluster(joinOptions([first.peers.port]))).nodeId).toBe(5)
  })
})

describe('a join fails', () => {
  test("with another cluster's token, before the node has sent anything", async () => {
    const first = await member()
    const other = await createFirstCa('other')
    const token = mintToken(other.pair, inAnHour())
    const error = await failureOf(joinCluster(joinOptions([first.peers.port], { token })))
    expect(error.code).toBe('join-refused')
    expect(error.message).toContain('a different cluster than the join token')
    expect(first.requests).toEqual([])
  })

  test('with an expired, altered or malformed token', async () => {
    const first = await member()
    const { port } = first.peers
    const expired = mintToken(first.ca.pair, Date.now() - 1000)
    const good = mintToken(first.ca.pair, inAnHour())
    const [hash, expiry, mac = ''] = good.split('.')
    const later = (Number.parseInt(expiry ?? '', 36) + 1).toString(36)
    const flipped = mac.startsWith('A') ? `B${mac.slice(1)}` : `A${mac.slice(1)}`
    const cases = [
      [expired, 'expired at'],
      [`${hash}.${later}.${mac}`, 'was altered or truncated'],
      [`${hash}.${expiry}.${flipped}`, 'was altered or truncated'],
      ['fnd-x', 'not a join token'],
    ] as const
    for (const [token, sentence] of cases) {
      const error = await failureOf(joinCluster(joinOptions([port], { token })))
      expect(error.code).toBe('join-refused')
      expect(error.message).toContain(sentence)
    }
    expect(first.requests).toEqual([])
  })

  test("when the node's clock is wrong", async () => {
    const first = await member()
    const token = mintToken(first.ca.pair, inAnHour())
    for (const [shiftMs, word] of [
      [45_000, 'ahead of'],
      [-45_000, 'behind'],
    ] as const) {
      const wallMs = () => Date.now() + shiftMs
      const error = await failureOf(joinCluster(joinOptions([first.peers.port], { token, wallMs })))
      expect(error.message).toMatch(new RegExp(`clock is 4\\d s ${word}.*Synchronize`))
    }
  })

  test("with the cluster's error message", async () => {
    const propose = async () => {
      throw new FndError('app-exists', { detail: 'x' })
    }
    const first = await member({ join: { propose } })
    const error = await failureOf(joinCluster(joinOptions([first.peers.port])))
    expect(error.message).toBe('The cluster refused this node: App already exists: x.')
  })

  test('at the HTTP port, with the reason', async () => {
    const server = Bun.serve({ port: 0, fetch: () => new Response('') })
    const error = await failureOf(joinCluster(joinOptions([server.port ?? 0])))
    expect(error.code).toBe('join-refused')
    expect(error.message).toContain('perhaps its HTTP port')
    await server.stop(true)
  })

  test('with an invalid request, naming the field', async () => {
    const first = await member()
    const error = await failureOf(joinCluster(joinOptions([first.peers.port], { name: 'a\nb' })))
    expect(error.message).toContain('name is not 1 to 255 printable characters')
  })

  test('when no member responds', async () => {
    const gone = await member()
    gone.stop()
    const options = joinOptions([gone.peers.port], { timeoutMs: 300 })
    const error = await failureOf(joinCluster(options))
    expect(error.code).toBe('join-unreachable')
    expect(error.message).toContain('connection refused')
  })

  test('when it is aborted', async () => {
    const first = await member()
    first.leader = { kind: 'none' }
    const controller = new AbortController()
    const joining = joinCluster(joinOptions([first.peers.port], { signal: controller.signal }))
    const outcome = joining.then(
      () => 'joined',
      error => error,
    )
    controller.abort(new Error('stopped'))
    expect(((await outcome) as Error).message).toBe('stopped')
  })
})

test('approving a node that is not waiting is an error', async () => {
  const first = await member()
  await expect(first.server.approve('nobody')).rejects.toThrow('No node with this fingerprint')
})
