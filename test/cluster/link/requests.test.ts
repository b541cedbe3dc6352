/** The two rules that keep a call from running twice when its acknowledgement is delayed. */
import { expect, mock, test } from 'bun:test'
import { bodyForms, openFrame, services } from '../../../src/cluster/link/exchange-frames.ts'
import { frameHeadBytes, frameKinds } from '../../../src/cluster/link/frames.ts'
import { IncomingRequests } from '../../../src/cluster/link/requests-in.ts'
import { OutgoingRequests } from '../../../src/cluster/link/requests-out.ts'
import type { Link } from '../../../src/cluster/link/transport.ts'
import { until } from '../harness.ts'

function linkWith(write: () => void): Link {
  return { isOpen: true, pendingBytes: 0, write, writeSoon() {} } as unknown as Link
}

test('a server that stalls before it acknowledges a call does not start it', () => {
  const start = mock()
  const link = linkWith(() => Bun.sleepSync(300))
  const server = new IncomingRequests(link, 1, new Map([[services.invoke, start]]))
  const call = { id: 1, sentMs: 0, service: services.invoke, form: bodyForms.none }
  const frame = Buffer.from(openFrame({ ...call, head: 'call', body: null }))
  expect(server.receive(frameKinds.open, frame.subarray(frameHeadBytes))).toBe(true)
  server.flush()
  expect(start).not.toHaveBeenCalled()
})

test('a client gives an unacknowledged call up only when the peer is silent', async () => {
  const ended = mock()
  const client = new OutgoingRequests(linkWith(mock()), 'node 2', mock())
  const call = { requestHead: '', requestBody: null, waitsThere() {}, replied() {}, ended }
  client.ask(services.invoke, call)
  for (let frames = 0; frames < 20; frames += 1) {
    client.receive(frameKinds.alive, Buffer.alloc(0))
    await Bun.sleep(50)
  }
  expect(ended).not.toHaveBeenCalled()
  await until(() => ended.mock.calls.length > 0)
  expect(ended.mock.calls).toMatchObject([[{ code: 'peer-unreachable' }, false]])
  client.closed('the test is over')
})
