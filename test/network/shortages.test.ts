/** The firewall on a host that is short of memory or files for a while. */
import { expect, mock, test } from 'bun:test'
import { constants } from 'node:os'
import { join } from 'node:path'
import { systemClock } from '../../src/base/time/clock.ts'
import { SyscallError } from '../../src/linux/errors.ts'
import type { Element } from '../../src/linux/nftables/messages.ts'
import type { Table } from '../../src/linux/nftables/table.ts'
import { type HostSet, labelOf } from '../../src/network/host-rules.ts'
import { LocalApp } from '../../src/network/local-app.ts'
import { refusalOf } from '../../src/network/open-table.ts'
import { temporaryDir } from '../store/sample.ts'

const view = { appName: 'a', names: [], admittedBy: [], allowedHost: [], hosts: '' }
const errorOf = (name: keyof typeof constants.errno) =>
  new SyscallError('nftables', -constants.errno[name])

function openApp(dir: string) {
  const held = new Map<object, readonly Element<HostSet>[]>()
  const kernel = { isShort: false, elements: () => [...held.values()].flat() }
  const assign: Table<HostSet>['assign'] = (holder, elements) => {
    if (kernel.isShort && elements.length > 0) throw errorOf('ENOMEM')
    held.set(holder, elements)
  }
  const deps = {
    appId: 'A',
    clock: systemClock,
    table: { assign } as Table<HostSet>,
    foreignTtl: 63,
    hostsFile: join(dir, 'hosts'),
    listen: () => expect.unreachable(),
    isOpen: () => expect.unreachable(),
    surroundings: () => ({ used: [], pools: [] }),
    onEmpty: () => undefined,
    onFailure: mock(),
  }
  return { app: new LocalApp(deps, view), kernel, onFailure: deps.onFailure }
}

test('only a lasting refusal turns the firewall off', () => {
  for (const name of ['EMFILE', 'ENFILE', 'ENOBUFS', 'ENOMEM'] as const)
    expect(() => refusalOf(errorOf(name))).toThrow(name)
  expect(refusalOf(errorOf('EPERM'))).toContain('CAP_NET_ADMIN')
})

test('a process does not start without its rules', () => {
  using dir = temporaryDir()
  const { app, kernel } = openApp(dir.path)
  kernel.isShort = true
  expect(() => app.addProcess(1000)).toThrow('ENOMEM')
  expect(app.isEmpty).toBe(true)
})

test('access that could not be revoked is revoked by a retry', () => {
  using dir = temporaryDir()
  const { app, kernel, onFailure } = openApp(dir.path)
  const access = { set: 'process_access', key: [1000, labelOf('B', 'private ports')] } as const
  app.update({ ...view, admittedBy: ['B'] })
  app.addProcess(1000)
  kernel.isShort = true
  app.update(view)
  expect(kernel.elements()).toContainEqual(access)
  expect(app.failure).toContain('ENOMEM')
  expect(onFailure).toHaveBeenCalled()
  kernel.isShort = false
  app.update(view)
  expect(kernel.elements()).not.toContainEqual(access)
  expect(app.failure).toBeUndefined()
})
