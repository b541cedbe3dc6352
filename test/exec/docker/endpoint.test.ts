import { expect, test } from 'bun:test'
import { ContainerEndpoint } from '../../../src/exec/docker/service/endpoint.ts'

test.each([
  ['0.0.0.0', true],
  ['127.0.0.1', false],
])('if a server on %s was not reached, the firewall is blamed: %p', (hostname, isBlamed) => {
  using server = Bun.listen({ hostname, port: 0, socket: { data: () => undefined } })
  const ports = { pid: process.pid, port: server.port, isPortGiven: true, exposed: [] }
  const { reason } = new ContainerEndpoint({ ...ports, hostname: '127.0.0.1' }).whyAbsent('')
  expect(reason.includes('firewall')).toBe(isBlamed)
})
