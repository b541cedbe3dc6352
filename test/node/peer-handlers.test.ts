import { expect, test } from 'bun:test'
import { PeerHandlerRegistry } from '../../src/cluster/link/handlers.ts'

test('a second handler for the same name is rejected, and the first one stays', () => {
  const registry = new PeerHandlerRegistry()
  const first = async () => ({ head: 1 })
  registry.register({ calls: { load: first }, invoke: () => {} })
  registry.register({ uploads: { load: async () => null } })
  expect(() => registry.register({ calls: { load: async () => ({ head: 2 }) } })).toThrow(/load/)
  expect(() => registry.register({ invoke: () => {} })).toThrow(/invoke/)
  expect(registry.calls.load).toBe(first)
})
