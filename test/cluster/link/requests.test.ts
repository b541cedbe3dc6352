/** Tests both sides of an exchange, on a network that delivers only what the test allows. */

import { expect, mock, test } from 'bun:test'
import { services } from '../../../src/cluster/link/exchanges/exchange-frames.ts'
import {
  type IncomingRequest,
  IncomingRequests,
} from '../../../src/cluster/link/exchanges/requests-in.ts'
import { OutgoingRequests } from '../../../src/cluster/link/exchanges/requests-out.ts'
import { type FrameKind, frameHeadBytes } from '../../../src/cluster/link/frames.ts'
import type { Link } from '../../../src/cluster/link/transport.ts'
import { until } from '../../until.ts'

function linkInto(frames: Buffer[]): Link {
  const write = (frame: Buffer) => frames.push(frame)
  return { isOpen: true, pendingBytes: 0, write, writeSoon: write } as unknown as Link
}

function deliver(frames: Buffer[], to: IncomingRequests | OutgoingRequests): void {
  for (const frame of frames.splice(0)) {
    expect(to.receive(frame[4] as FrameKind, frame.subarray(frameHeadBytes))).toBe(true)
  }
}

/** A call that is queued on the server until `slot` is called. */
function exchange() {
  const [up, down]: [Buffer[], Buffer[]] = [[], []]
  const [ran, released, ended] = [mock(), mock(), mock()]
  let queued: IncomingRequest | undefined
  const handler = (served: IncomingRequest) => {
    queued = served
    served.notifyQueued()
  }
  const server = new IncomingRequests(linkInto(down), 1, new Map([[services.invoke, handler]]))
  const client = new OutgoingRequests(linkInto(up), 'node 2', mock())
  const call = {
    requestHead: '',
    requestBody: null,
    onPeerQueued() {},
    onPeerResponse() {},
    onPeerFinished: ended,
  }
  client.request(services.invoke, call)
  const steps = {
    up() {
      deliver(up, server)
      server.flush()
    },
    down: () => deliver(down, client),
    slot() {
      const served = queued
      queued = undefined
      served?.confirm(() => (served.tryStart() ? ran() : released()))
    },
    giveUp: () => client.closed('cut'),
  }
  const close = () => {
    client.closed('cut')
    server.closed('cut')
  }
  return { ...steps, ran, released, ended, [Symbol.dispose]: close }
}

test('in no order of events does a call start that the client may retry elsewhere', () => {
  const names = ['up', 'down', 'slot', 'giveUp'] as const
  const length = 6
  const outcomes = new Set<string>()
  for (let order = 0; order < names.length ** length; order += 1) {
    using call = exchange()
    for (const digit of order.toString(names.length).padStart(length, '0')) {
      call[names[Number(digit)] ?? 'up']()
    }
    call.giveUp()
    const clientState = call.ended.mock.calls[0]?.[1] ? 'kept' : 'sent elsewhere'
    outcomes.add(`${call.ran.mock.calls.length} runs, ${clientState}`)
  }
  expect([...outcomes].sort()).toEqual(['0 runs, kept', '0 runs, sent elsewhere', '1 runs, kept'])
})

test('a client abandons a queued call only when the peer is unresponsive', async () => {
  using call = exchange()
  for (let turns = 0; turns < 20; turns += 1) {
    call.up()
    call.down()
    await Bun.sleep(50)
  }
  expect(call.ended).not.toHaveBeenCalled()
  await until(() => call.ended.mock.calls.length > 0)
  expect(call.ended.mock.calls).toMatchObject([[{ code: 'peer-unreachable' }, false]])
})

test('a slot is released when the client does not confirm in time', async () => {
  using call = exchange()
  call.up()
  call.slot()
  call.down()
  await until(() => call.released.mock.calls.length > 0)
  call.up()
  call.down()
  expect(call.ran).not.toHaveBeenCalled()
  expect(call.ended.mock.calls).toMatchObject([[{ code: 'call-moved' }, false]])
})
