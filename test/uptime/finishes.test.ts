import { expect, test } from 'bun:test'
import { systemClock as clock } from '../../src/base/time/clock.ts'
import { LocalServices } from '../../src/uptime/local.ts'

test('a service is marked as finished only when its last instance has finished', () => {
  const fn = { id: 'seed', annotations: {} as Record<string, string> }
  const spec = { fnId: fn.id, key: 'v1', service: { restart: 'on-failure' } }
  const proposed: string[] = []
  const propose = async ({ type }: { type: string }) => {
    proposed.push(type)
    fn.annotations['fnd-deploy/finished-at'] = '1'
  }
  const routes = { onChange: () => undefined, fnById: () => ({ fn }) }
  const cluster = { clock, store: { routes }, state: { propose, restarts: () => 0 } }
  const services = new LocalServices({ cluster, exec: { specs: { of: () => spec } } } as never)

  services.record({ kind: 'finished', instanceId: 'first', spec, isLast: false } as never)
  expect(proposed).toEqual([])
  services.record({ kind: 'finished', instanceId: 'second', spec, isLast: true } as never)
  expect(proposed).toEqual(['service.finish'])
})
