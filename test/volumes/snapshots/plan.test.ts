import { expect, test } from 'bun:test'
import { planSteps, volumeServersOf } from '../../../src/volumes/snapshots/plan.ts'

/** A service has the volume of its own name if `homes` has that, unless `shares` names another. */
function plan(
  servers: Record<string, string[]>,
  homes: Record<string, number>,
  shares: Record<string, string> = {},
): string[] {
  const volumeOf = (fn: string) => shares[fn] ?? (fn in homes ? fn : undefined)
  const volumes = Object.entries(homes).map(([name, home]) => ({ name, home }))
  const steps = planSteps(volumes, volumeServersOf(new Map(Object.entries(servers)), volumeOf))
  return steps.map(({ node, names }) => `${node}: ${names.join(' ')}`)
}

const chain = { app: ['api'], api: ['db'], db: [] }

test('a server comes before its client, also through a service without a volume', () => {
  expect(plan(chain, { app: 1, db: 2 })).toEqual(['2: db', '1: app'])
})

test('the volumes of a node are one step, with those that nothing mounts', () => {
  expect(plan(chain, { app: 1, db: 1, unused: 1 })).toEqual(['1: unused db app'])
  const two = { app: ['cache', 'db'], cache: [], db: [] }
  expect(plan(two, { app: 1, cache: 1, db: 2 })).toEqual(['2: db', '1: cache app'])
})

test('a node is split if another must come in between', () => {
  expect(plan(chain, { app: 1, api: 2, db: 1 })).toEqual(['1: db', '2: api', '1: app'])
})

test('a client that shares the volume of the database does not put it last', () => {
  const servers = { admin: ['app'], app: ['db'], db: [] }
  expect(plan(servers, { app: 1, db: 2 }, { admin: 'db' })).toEqual(['2: db', '1: app'])
})
