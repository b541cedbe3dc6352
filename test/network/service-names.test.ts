import { expect, test } from 'bun:test'
import type { ClusterParts } from '../../src/cluster/parts.ts'
import { Specs } from '../../src/exec/specs/specs.ts'
import { ServiceNames } from '../../src/network/service-names.ts'
import { RouteTable } from '../../src/store/state/routing/routes.ts'
import { aFn, anApp } from '../store/sample.ts'

test.each([
  ['has it as its own name', 'db', {}],
  ['has the same host name', 'successor', { 'fnd.io/container-hostname': '"db"' }],
])("an open port of a service's host name follows a new service that %s", (_, name, own) => {
  const routes = new RouteTable()
  const cluster = { store: { routes, bundles: { onStored: () => undefined } } }
  const parts = cluster as unknown as ClusterParts & ConstructorParameters<typeof Specs>[0]
  const names = new ServiceNames(parts, new Specs(parts, Infinity))
  const add = (id: string, name: string, createdMs: number, more: object): void => {
    const annotations = { 'fnd.io/commands': '{"web":""}', 'fnd.io/any-port': 'true', ...more }
    routes.update([{ kind: 'fn', id, row: aFn(id, 'A', { name, createdMs, annotations }) }])
  }
  routes.update([{ kind: 'app', id: 'A', row: anApp('A') }])
  add('OLD', 'postgres', 1, { 'fnd.io/container-hostname': '"db"' })
  const find = names.finderOf('A', 'db')
  expect(find()?.fn.id).toBe('OLD')

  add('NEW', name, 2, own)
  expect(find()?.fn.id).toBe('NEW')
  routes.update([{ kind: 'fn', id: 'NEW', row: null }])
  expect(find()?.fn.id).toBe('OLD')
})
