/** A volume that fails over gets no direct path, whichever of its services has the setting. */
import { expect, test } from 'bun:test'
import { constants } from 'node:os'
import { systemClock as clock } from '../../src/base/time/clock.ts'
import { SyscallError } from '../../src/linux/errors.ts'
import { DirectPaths } from '../../src/network/direct/direct-paths.ts'

const app = { id: 'shop', name: 'shop' }
const layout = {
  volume: 'db',
  mounts: [{ name: 'data', dir: 'data', target: '/data', isReadOnly: false }],
}

function sharerOf(name: string, settings: object) {
  const all = Object.entries({ 'fnd.io/volume-layout': layout, ...settings })
  const annotations = Object.fromEntries(all.map(([key, value]) => [key, JSON.stringify(value)]))
  return { app, fn: { id: name, name, annotations } }
}

/** Returns whether fnd enters a container's network, which is the first step of a direct path. */
function triesDirectPath(workerSettings: object): boolean {
  const routes = [sharerOf('db', { 'fnd.io/tcp': '5432' }), sharerOf('worker', workerSettings)]
  const host = '127.0.0.1'
  const ready = { boundAddressOf: () => ({ host }), stopping: new AbortController().signal }
  using paths = new DirectPaths({
    cluster: { clock, store: { routes: { fnsOfApp: () => routes } } },
    exec: {
      runner: { pool: { allTcpPortsOf: () => [ready] } },
      invocations: { specOf: () => ({}) },
    },
    names: { namesOf: () => [], servicesOf: () => new Map() },
  } as never)
  let isEntered = false
  const enter = (): never => {
    isEntered = true
    throw new SyscallError('setns', -constants.errno.EPERM)
  }
  const names = { subnet: undefined, reaches: () => true, hostOf: () => host }
  const server = { fnId: 'db', purpose: 'instance', volume: {}, service: { tcpPorts: [5432] } }
  paths.addContainer(
    { appId: app.id, ...server } as never,
    { address: host, enter } as never,
    names,
  )
  paths.addContainer({ appId: app.id } as never, { address: '127.0.0.2', enter } as never, names)
  paths.update(app.id)
  return isEntered
}

test('a server gets no direct path if another service makes their volume fail over', () => {
  expect(triesDirectPath({})).toBe(true)
  expect(triesDirectPath({ 'fnd.io/volume-failover': true })).toBe(false)
})
