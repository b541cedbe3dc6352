/** The stop of an instance with `any_port`. test/system/docker/any-port.test.ts has real ones. */
import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { formatAddress } from '../../src/base/parse/address.ts'
import { systemClock as clock } from '../../src/base/time/clock.ts'
import { privateAddressOf } from '../../src/model/network/private-ports.ts'
import { PrivatePorts } from '../../src/ports/private-ports.ts'
import { Turns } from '../../src/ports/turns.ts'
import { ask } from './tcp-client.ts'

const ignore = () => undefined

/** Stops an instance while it handles a request, and returns what the client receives. */
async function stopDuringRequest(volume: object | undefined): Promise<string> {
  await using server = createServer({ allowHalfOpen: true })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const addressOf = () => ({ host: '127.0.0.1', port: (server.address() as AddressInfo).port })
  const instance = { addressOf, boundAddressOf: addressOf, stopping: new AbortController().signal }
  const spec = { fnId: 'api', key: 'v1', service: { opensAnyPort: true }, volume }
  const app = { id: crypto.randomUUID(), name: 'shop' }
  const route = { app, fn: { id: 'api', name: 'api', annotations: { 'fnd.io/tcp': '"80"' } } }
  const cluster = {
    clock,
    nodeId: 1,
    peers: { portLinks: {} },
    problems: { add: ignore },
    handlers: { register: ignore },
    store: { identity: { clusterId: app.id, nodeId: 1 } },
  }
  const deps = {
    cluster,
    exec: {
      runner: { pool: { allTcpPortsOf: () => [instance] } },
      invocations: { specOf: () => spec },
    },
    balancer: { soleNodeOf: () => 1 },
    volumes: { isStranded: () => false },
    metrics: { add: ignore },
  }
  const state = { routes: new Map([['api', route]]), turns: new Turns() }
  using ports = new PrivatePorts(deps as never, state as never)
  ports.update()

  const response = ask(
    formatAddress(privateAddressOf(app.id, { fnName: 'api', port: 80 })),
    'query',
  )
  const [socket] = await once(server, 'connection')
  await once(socket, 'data')
  const responding = setTimeout(() => socket.end('rows'), 300)
  await ports.finishRequests(spec as never, instance as never, new AbortController().signal)
  clearTimeout(responding)
  socket.destroy()
  return await response
}

test('a redeploy lets a request to a service with any_port finish', async () => {
  expect(await stopDuringRequest(undefined)).toBe('rows')
})

test('a service with a volume stops at once, because its successor waits for it', async () => {
  expect(await stopDuringRequest({ name: 'shop/api' })).toBe('')
})
