/** Joining from another machine: approval, and addresses that the other side cannot reach. */

import { afterAll, afterEach, beforeAll, describe, expect, test } from 'bun:test'
import { mintToken } from '../../../src/cluster/join/token.ts'
import { credentialsOf } from '../../cluster/harness.ts'
import {
  type JoinMember,
  joinOptions,
  type MemberSettings,
  startMember,
} from '../../cluster/join/harness.ts'
import { until } from '../../until.ts'
import { makeMachine, type OtherMachine, type Remote, runRemote } from './other-machine.ts'

let machine: OtherMachine
let running: JoinMember[] = []
let remotes: Remote[] = []

beforeAll(() => {
  machine = makeMachine()
})

afterAll(() => machine.remove())

afterEach(() => {
  for (const member of running) member.stop()
  for (const remote of remotes) remote.kill()
  running = []
  remotes = []
})

async function member(settings: MemberSettings = {}): Promise<JoinMember> {
  const advertise = (port: number) => `${machine.ourAddress}:${port}`
  const peer = { host: '0.0.0.0', advertise, ...settings.peer }
  const started = await startMember({ ...settings, peer })
  running.push(started)
  return started
}

function joinFromRemote(port: number, more: Parameters<typeof joinOptions>[1] = {}): Remote {
  const { steps: _steps, ...options } = joinOptions([], {
    targets: [{ host: machine.ourAddress, port }],
    address: `${machine.theirAddress}:8081`,
    ...more,
  })
  const remote = runRemote(machine, { kind: 'join', options })
  remotes.push(remote)
  return remote
}

async function dialFromRemote(of: JoinMember, own: string) {
  const credentials = await credentialsOf(of.ca.pair, 'test', 2)
  const address = `${machine.ourAddress}:${of.peers.port}`
  return await runRemote(machine, { kind: 'dial', address, own, credentials }).done
}

const loopbackMessage = (node: string, wrong: string, right: string) =>
  `The address that ${node} advertises, ${wrong}, is unreachable from other machines. ` +
  `Start it with an address on its network, for example --advertise ${right}.`

describe('from another machine, without a token', () => {
  test('a node waits until its fingerprint is approved', async () => {
    const first = await member()
    const remote = joinFromRemote(first.peers.port)
    await until(() => first.server.pending().length === 1)
    const [pending] = first.server.pending()
    expect(pending).toMatchObject({
      name: 'second',
      address: `${machine.theirAddress}:8081`,
      remoteAddress: machine.theirAddress,
    })
    expect(pending?.fingerprint).toMatch(/^([0-9a-f]{4}-){4}[0-9a-f]{4}$/)
    await until(() => remote.lines.length === 1)
    expect(remote.lines[0]).toMatchObject({
      step: { kind: 'waiting', fingerprint: pending?.fingerprint ?? '' },
    })
    expect(first.requests).toEqual([])
    expect(await first.server.approve(pending?.fingerprint.toUpperCase() ?? '')).toBe(11)
    expect(await remote.done).toMatchObject({ kind: 'joined', result: { nodeId: 11 } })
    expect(first.server.pending()).toEqual([])
  })

  test('an operator can reject a node', async () => {
    const first = await member()
    const remote = joinFromRemote(first.peers.port)
    await until(() => first.server.pending().length === 1)
    first.server.refuse(first.server.pending()[0]?.fingerprint ?? '')
    expect(await remote.done).toMatchObject({
      kind: 'failed',
      code: 'join-refused',
      message: expect.stringContaining('An operator rejected the join request'),
    })
  })

  test('a node stops waiting after a timeout', async () => {
    const first = await member({ join: { pendingTtlMs: 100 } })
    const last = await joinFromRemote(first.peers.port).done
    expect(last).toMatchObject({ message: expect.stringContaining('was not approved in time') })
    expect(first.server.pending()).toEqual([])
  })

  test('a node that exits is removed from the pending list', async () => {
    const first = await member()
    const remote = joinFromRemote(first.peers.port)
    await until(() => first.server.pending().length === 1)
    remote.kill()
    await until(() => first.server.pending().length === 0)
  })

  test('a node keeps waiting at the next leader, with the same fingerprint', async () => {
    const first = await member()
    const second = await member({ nodeId: 2, ca: first.ca })
    const remote = joinFromRemote(first.peers.port)
    await until(() => first.server.pending().length === 1)
    const [before] = first.server.pending()
    first.leader = { kind: 'other', address: second.peers.address }
    await until(() => second.server.pending().length === 1)
    const [after] = second.server.pending()
    expect(after?.fingerprint).toBe(before?.fingerprint ?? '')
    await second.server.approve(after?.fingerprint ?? '')
    expect((await remote.done)?.kind).toBe('joined')
    expect([first.requests.length, second.requests.length]).toEqual([0, 1])
  })

  test('one machine cannot fill the pending list', async () => {
    const first = await member()
    const many = Array.from({ length: 9 }, () => joinFromRemote(first.peers.port))
    await until(() => many.some(({ lines }) => lines.some(({ kind }) => kind === 'failed')))
    await until(() => first.server.pending().length === 8)
    const failed = many.flatMap(({ lines }) => lines).find(({ kind }) => kind === 'failed')
    expect(failed).toMatchObject({ message: expect.stringContaining('Use a token') })
  })
})

describe('a loopback address', () => {
  test('of a joining node is refused', async () => {
    const first = await member()
    const token = mintToken(first.ca.pair, Date.now() + 60_000)
    const last = await joinFromRemote(first.peers.port, { token, address: '127.0.0.1:8081' }).done
    const words = loopbackMessage('the joining node', '127.0.0.1:8081', machine.theirAddress)
    expect(last).toMatchObject({ kind: 'failed', message: expect.stringContaining(words) })
  })

  test('of the member is refused when another machine joins', async () => {
    const first = await member({ peer: { advertise: port => `127.0.0.1:${port}` } })
    const token = mintToken(first.ca.pair, Date.now() + 60_000)
    const last = await joinFromRemote(first.peers.port, { token }).done
    const words = loopbackMessage('node 1', first.peers.address, machine.ourAddress)
    expect(last).toMatchObject({ kind: 'failed', message: expect.stringContaining(words) })
  })

  test('of either member is refused between members', async () => {
    const good = await member()
    const remoteAddress = `${machine.theirAddress}:8081`
    expect(await dialFromRemote(good, remoteAddress)).toMatchObject({ ok: true })
    expect(await dialFromRemote(good, 'localhost:8081')).toMatchObject({
      reason: loopbackMessage('node 2', 'localhost:8081', machine.theirAddress),
    })
    const bad = await member({ peer: { advertise: port => `127.0.0.1:${port}` } })
    expect(await dialFromRemote(bad, remoteAddress)).toMatchObject({
      reason: loopbackMessage('node 1', bad.peers.address, machine.ourAddress),
    })
  })
})

test('an unplugged peer is reported as unresponsive, and reconnects later', async () => {
  const first = await member()
  const credentials = await credentialsOf(first.ca.pair, 'test', 2)
  const remote = runRemote(machine, { kind: 'serve', address: machine.theirAddress, credentials })
  remotes.push(remote)
  await until(() => remote.lines.length === 1)
  const [line] = remote.lines
  const port = line?.kind === 'listening' ? line.port : 0
  first.peers.setMembers([{ id: 2, address: `${machine.theirAddress}:${port}` }])
  const isConnected = () => first.peers.states()[0]?.isConnected === true
  await until(isConnected)
  const earlier = first.problems.length
  machine.cable('down')
  await until(() => !isConnected())
  // The next attempt to connect may already have added a problem of its own.
  expect(first.problems[earlier]?.reason).toBe('it stopped responding')
  expect(first.unreachable).toContain(2)
  const tries = first.unreachable.length
  await until(() => first.unreachable.length > tries)
  machine.cable('up')
  await until(isConnected)
})
