/** Tests which peers are refused over real sockets, and with which messages. */

import { afterEach, beforeAll, describe, expect, test } from 'bun:test'
import * as fc from 'fast-check'
import type { CaKeyPair } from '../../../src/cluster/join/certificates.ts'
import { createCa } from '../../../src/cluster/join/certificates.ts'
import { type DialResult, dial, type LocalNode } from '../../../src/cluster/link/connection.ts'
import { frameHeadBytes, frameKinds, makeFrame } from '../../../src/cluster/link/frames.ts'
import { type Hello, protocolMax, protocolMin } from '../../../src/cluster/link/hello.ts'
import { type Credentials, connectTls, type Link } from '../../../src/cluster/link/transport.ts'
import { encodeMessages } from '../../../src/raft/wire.ts'
import { seeded } from '../../seed.ts'
import { until } from '../../until.ts'
import {
  credentialsOf,
  messageTo,
  type PeerSettings,
  startPeer,
  type TestPeer,
} from '../harness.ts'

let ca: CaKeyPair
let stranger: CaKeyPair
let running: TestPeer[] = []

beforeAll(async () => {
  ca = await createCa('test', Date.now())
  stranger = await createCa('test', Date.now())
})

afterEach(() => {
  for (const { peers } of running) peers.stop()
  running = []
})

async function start(settings: Partial<PeerSettings> = {}): Promise<TestPeer> {
  const peer = await startPeer({ authority: ca, nodeId: 1, ...settings })
  running.push(peer)
  return peer
}

interface Caller {
  readonly credentials?: Credentials
  readonly hello?: Partial<Hello>
  readonly nodeId?: number
  readonly purpose?: 'raft' | 'calls'
}

/** Sends a hello as node 2, unless overridden. */
async function callAs(peer: TestPeer, caller: Caller = {}): Promise<DialResult> {
  const credentials = caller.credentials ?? (await credentialsOf(ca, 'test', 2))
  const self: LocalNode = {
    credentials: () => credentials,
    wallMs: () => Date.now(),
    hello: () => ({
      protocolMin,
      protocolMax,
      clusterId: 'test',
      nodeId: 2,
      groupId: 1,
      incarnation: 'x',
      commandVersion: 12,
      version: '0.1.0',
      address: '127.0.0.1:9',
      ...caller.hello,
    }),
  }
  const { nodeId = 1, purpose = 'raft' } = caller
  const onReady = (link: Link) => {
    link.end = { frame: () => undefined, closed: () => undefined }
  }
  return await dial(self, { address: peer.peers.address, nodeId, purpose, onReady })
}

function reasonOf(dialed: DialResult): string {
  expect(dialed.ok).toBe(false)
  return dialed.ok ? '' : dialed.reason
}

describe('an incoming peer is refused', () => {
  test('unless everything is valid', async () => {
    const peer = await start()
    const dialed = await callAs(peer)
    expect(dialed.ok && dialed.hello.nodeId).toBe(1)
    expect(peer.hellos[0]?.nodeId).toBe(2)
  })

  test('with a certificate that names the cluster but is from another CA', async () => {
    const peer = await start()
    const credentials = {
      ...(await credentialsOf(stranger, 'test', 2)),
      ca: ca.certificate,
    }
    const reason = reasonOf(await callAs(peer, { credentials }))
    expect(reason).toContain('its CA did not sign it')
    expect(peer.refused[0]?.code).toBe('wrong-cluster')
    expect(peer.hellos).toEqual([])
  })

  test('without a certificate', async () => {
    const peer = await start()
    const credentials = {
      ca: ca.certificate,
      certificate: undefined,
      key: undefined,
    }
    expect(reasonOf(await callAs(peer, { credentials }))).toContain('join first: start it with')
    expect(peer.refused[0]?.code).toBe('no-certificate')
  })

  test('also after this node has renewed its own certificate', async () => {
    const peer = await start()
    await peer.peers.renew(await credentialsOf(ca, 'test', 1))
    expect((await callAs(peer)).ok).toBe(true)
    const credentials = {
      ...(await credentialsOf(stranger, 'test', 2)),
      ca: ca.certificate,
    }
    expect(reasonOf(await callAs(peer, { credentials }))).toContain('its CA did not sign it')
    expect(peer.refused[0]?.code).toBe('wrong-cluster')
  })

  test('with an expired certificate', async () => {
    const peer = await start()
    const credentials = await credentialsOf(ca, 'test', 2, -1000)
    expect(reasonOf(await callAs(peer, { credentials }))).toContain('has expired')
  })

  test('with the certificate of another node', async () => {
    const peer = await start()
    const dialed = await callAs(peer, { hello: { nodeId: 3 } })
    expect(reasonOf(dialed)).toContain('certificate belongs to node 2')
  })

  test('with the certificate of this node: its data directory was copied', async () => {
    const peer = await start()
    const credentials = await credentialsOf(ca, 'test', 1)
    const dialed = await callAs(peer, { credentials, hello: { nodeId: 1 } })
    expect(reasonOf(dialed)).toContain('Both ends are node 1')
  })

  test('when its hello or its certificate names another cluster', async () => {
    const peer = await start()
    const byHello = await callAs(peer, { hello: { clusterId: 'other' } })
    // Our own check of the welcome gives the same error, so either may come first.
    expect(reasonOf(byHello)).toContain('belong to different clusters')
    const other = await createCa('other', Date.now())
    const credentials = {
      ...(await credentialsOf(other, 'other', 2)),
      ca: ca.certificate,
    }
    expect(reasonOf(await callAs(peer, { credentials }))).toContain('Clusters do not merge')
  })

  test('when its protocol version is too old or too new', async () => {
    const peer = await start()
    const old = { protocolMin: 0, protocolMax: protocolMin - 1, version: '0.0.9' }
    expect(reasonOf(await callAs(peer, { hello: old }))).toBe(
      'fnd 0.0.9 on node 2 is too old to connect to fnd 0.1.0 on node 1: upgrade node 2.',
    )
    const young = { protocolMin: protocolMax + 1, protocolMax: protocolMax + 2, version: '9.0.0' }
    expect(reasonOf(await callAs(peer, { hello: young }))).toEndWith('upgrade node 1.')
  })

  test('when its release is below the floor, with what to do', async () => {
    const peer = await start()
    const old = { protocolMin: 1, protocolMax: 1, version: '0.8.0', commandVersion: 11 }
    expect(reasonOf(await callAs(peer, { hello: old }))).toBe(
      'fnd 0.8.0 on node 2 is too old to connect to fnd 0.1.0 on node 1, which needs peers of ' +
        '0.9.0 or later. Either upgrade every node to fnd 0.9.0 first, or stop all nodes and ' +
        'then start fnd 0.1.0 on each.',
    )
  })

  test('when it belongs to another Raft group', async () => {
    const peer = await start()
    expect(reasonOf(await callAs(peer, { hello: { groupId: 2 } }))).toContain(
      'supports only Raft group 1',
    )
  })

  test("when it is no longer a member, with the node's message", async () => {
    const message = 'Node 2 was removed from the cluster. Empty its data directory and join again.'
    const peer = await start({ events: { admit: () => ({ code: 'not-member', message }) } })
    const dialed = await callAs(peer)
    expect(dialed).toEqual({
      ok: false,
      reason: message,
      refusal: { code: 'not-member', message },
    })
  })

  test('when it sends messages instead of a hello', async () => {
    const joiners: Link[] = []
    const second = await start({ nodeId: 3, events: { joiner: link => joiners.push(link) } })
    const credentials = { ca: undefined, certificate: undefined, key: undefined }
    const { host, port } = { host: '127.0.0.1', port: second.peers.port }
    const options = { host, port, credentials, timeoutMs: 5000, check: () => undefined }
    const connected = await connectTls(options)
    if (!connected.ok) throw new Error(connected.reason)
    connected.link.write(makeFrame(frameKinds.messages, encodeMessages([messageTo(3, 1)])))
    await until(() => !connected.link.isOpen)
    expect([...second.received, ...joiners]).toEqual([])
  })
})

describe('a dialled peer is refused', () => {
  test('when its certificate is from another CA, before it sees ours', async () => {
    const peer = await start({ credentials: await credentialsOf(stranger, 'test', 1) })
    expect(reasonOf(await callAs(peer))).toContain('its CA did not sign it')
    expect([...peer.refused, ...peer.hellos]).toEqual([])
  })

  test('when it belongs to another cluster', async () => {
    const other = await createCa('other', Date.now())
    const peer = await start({ authority: other, clusterId: 'other' })
    expect(reasonOf(await callAs(peer))).toContain('different clusters, test and other')
    expect([...peer.refused, ...peer.hellos]).toEqual([])
  })

  test('when it is not the intended node', async () => {
    const peer = await start()
    expect(reasonOf(await callAs(peer, { nodeId: 4 }))).toContain(
      'node 1 responds at that address, not node 4',
    )
    expect(peer.hellos).toEqual([])
  })

  test('when it is an HTTP port', async () => {
    const server = Bun.serve({ port: 0, fetch: () => new Response('') })
    const peer = { peers: { address: `127.0.0.1:${server.port}` } } as TestPeer
    expect(reasonOf(await callAs(peer))).toContain('perhaps its HTTP port')
    await server.stop(true)
  })
})

describe('invalid bytes', () => {
  async function connected(peer: TestPeer): Promise<Link> {
    const credentials = await credentialsOf(ca, 'test', 2)
    const { port } = peer.peers
    const options = { host: '127.0.0.1', port, credentials, timeoutMs: 5000 }
    const outcome = await connectTls({ ...options, check: () => undefined })
    if (!outcome.ok) throw new Error(outcome.reason)
    return outcome.link
  }

  test('before the hello close only that connection', async () => {
    const peer = await start()
    const sendInvalid = async (bytes: Uint8Array) => {
      const link = await connected(peer)
      link.write(bytes)
      link.close()
      await until(() => !link.isOpen)
    }
    const huge = new Uint8Array([0xff, 0xff, 0xff, 0x7f, frameKinds.hello])
    await sendInvalid(huge)
    await sendInvalid(huge.subarray(0, 3))
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 200 }), sendInvalid), seeded(30))
    expect((await callAs(peer)).ok).toBe(true)
    expect(peer.bugs).toEqual([])
  })

  test('after the hello close only that connection', async () => {
    const peer = await start()
    const purposes = ['raft', 'calls'] as const
    const kinds = Object.values(frameKinds)
    const sendInvalid = async (purpose: (typeof purposes)[number], bytes: Uint8Array) => {
      const dialed = await callAs(peer, { purpose })
      if (!dialed.ok) throw new Error(dialed.reason)
      dialed.link.write(bytes)
      dialed.link.close()
      await until(() => !dialed.link.isOpen)
    }
    const frame = fc
      .tuple(fc.constantFrom(...kinds), fc.uint8Array({ maxLength: 100 }))
      .map(([kind, payload]) => makeFrame(kind, payload))
    const bytes = fc.oneof(fc.uint8Array({ maxLength: 200 }), frame)
    await fc.assert(fc.property(fc.constantFrom(...purposes), bytes, sendInvalid), seeded(40))
    expect((await callAs(peer)).ok).toBe(true)
    expect(peer.bugs).toEqual([])
  })

  test('in a batch of messages close the connection', async () => {
    const peer = await start()
    const dialed = await callAs(peer)
    if (!dialed.ok) throw new Error(dialed.reason)
    const frame = makeFrame(frameKinds.messages, encodeMessages([messageTo(1, 1)]))
    frame[frame.length - 1] = 99
    dialed.link.write(frame)
    await until(() => !dialed.link.isOpen)
    expect(frame.length).toBeGreaterThan(frameHeadBytes)
    expect(peer.received).toEqual([])
  })

  test('without TLS close the connection', async () => {
    const peer = await start()
    let isClosed = false
    await Bun.connect({
      hostname: '127.0.0.1',
      port: peer.peers.port,
      socket: {
        open: socket => {
          socket.write('GET / HTTP/1.1\r\nhost: x\r\n\r\n')
        },
        data: () => undefined,
        close: () => {
          isClosed = true
        },
      },
    })
    await until(() => isClosed)
    expect((await callAs(peer)).ok).toBe(true)
  })

  test('or no bytes: idle connections do not lock other peers out', async () => {
    const peer = await start()
    let closed = 0
    const open = () =>
      Bun.connect({
        hostname: '127.0.0.1',
        port: peer.peers.port,
        socket: {
          data: () => undefined,
          close: () => {
            closed++
          },
        },
      })
    const idleSockets = await Promise.all(Array.from({ length: 400 }, open))
    await until(() => closed === 400 - 256, 'the oldest connections are closed')
    expect((await callAs(peer)).ok).toBe(true)
    expect(closed).toBe(400 - 255)
    for (const socket of idleSockets) socket.end()
  })
})

test('a member that violates the protocol is named and disconnected', async () => {
  const wrong: [string, Uint8Array][] = [
    ['an unknown kind of frame, 99', Buffer.from([1, 0, 0, 0, 99])],
    ['a malformed request', makeFrame(frameKinds.open, new Uint8Array(3))],
    ['a malformed request', makeFrame(frameKinds.joined)],
  ]
  const peer = await start()
  for (const [what, bytes] of wrong) {
    const dialed = await callAs(peer, { purpose: 'calls' })
    if (!dialed.ok) throw new Error(dialed.reason)
    dialed.link.write(bytes)
    await until(() => !dialed.link.isOpen, 'the connection is closed')
    expect(peer.protocolErrors.pop()).toEqual({ nodeId: 2, what })
  }
})
