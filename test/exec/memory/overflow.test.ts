/** What a full node ends. It has 2 GiB, of which fnd and Docker use 300 MiB. */
import { expect, test } from 'bun:test'
import { BufferBudget, Claim } from '../../../src/base/buffers.ts'
import { reserveMb, Service, SimulatedNode } from './simulated-node.ts'

const stateful = { holdsState: true, stopTimeoutS: 30 }
const totalMb = 2048 - 300 - reserveMb

async function shop(dbMb = 900, totalMbMax?: number) {
  const node = new SimulatedNode(totalMbMax)
  const db = await node.add('db', dbMb, stateful)
  const blog = await node.add('blog', 200)
  const web = await node.add('web', 50)
  return { node, db, blog, web }
}

test.each([0.2, 20, 400])('a leak of %d MiB a second ends only itself, in time', async rate => {
  const { node, web } = await shop()
  web.leaksMb = rate
  await node.run(500 / rate + 10)
  expect([node.ends, web.starts]).toEqual([['kill web'], 2])
  expect(node.leastAvailableMb).toBeGreaterThanOrEqual(reserveMb - rate / 5 - 1)
  expect(node.memory.warnings()[0]?.message).toEndWith('which ended web/web')
})

test('the cap binds although the host has more', async () => {
  const { node, web } = await shop(400, 800)
  web.leaksMb = 20
  await node.run(10)
  expect(node.ends).toEqual(['kill web'])
})

test.each([300, 50, 2, -4])(
  'a database that has just warmed its cache, leaving %d MiB, outlives a leak',
  async leftMb => {
    const { node, db, web } = await shop(100)
    const warmMb = totalMb - 250 - leftMb
    await node.run(4, () => {
      db.usedMb = Math.min(warmMb, db.usedMb + 100)
    })
    web.leaksMb = 20
    await node.run(30)
    expect(node.ends).toEqual(['kill web'])
  },
)

test('a database that warms its cache outlives a long leak that is slower', async () => {
  const { node, db, web } = await shop(100)
  web.leaksMb = 20
  await node.run(40)
  await node.run(6, () => {
    db.usedMb += 20
  })
  expect(node.ends).toEqual(['kill web'])
})

test('a long leak is ended, and not the neighbour whose large request fills the node', async () => {
  const { node, blog, web } = await shop(100)
  web.leaksMb = 20
  await node.run(52)
  blog.usedMb += 180
  await node.run(2)
  expect(node.ends).toEqual(['kill web'])
})

test.each([0.2, 20])(
  'a database that leaks %d MiB a second gets its stop signal, beside a changing heap',
  async rate => {
    const { node, db, blog } = await shop()
    blog.usedMb += 100
    db.leaksMb = rate
    let step = 0
    await node.run(400 / rate + 10, () => {
      blog.usedMb = 300 + 2 * (step++ % 20)
    })
    expect([node.ends, db.starts]).toEqual([['signal db'], 2])
  },
)

test('a database that goes on leaking after its stop signal is killed in time', async () => {
  const { node, db } = await shop()
  Object.assign(db, { leaksMb: 20, stopMs: 30_000 })
  await node.run(40)
  expect(node.ends).toEqual(['signal db', 'kill db'])
  expect(node.leastAvailableMb).toBeGreaterThan(reserveMb / 4)
})

test('another service can start while a leak fills the node', async () => {
  const { node, web } = await shop()
  web.leaksMb = 20
  await node.run(18)
  expect(node.pool.memoryMbFree).toBeLessThan(0)
  const late = await node.add('late', 40)
  await node.run(10)
  expect([node.ends, late.starts]).toEqual([['kill web'], 1])
})

test('a program that takes part of the reserve only keeps new services out', async () => {
  const { node } = await shop()
  node.outsideMb += node.availableMb - 150
  await node.run(2)
  const late = await node.add('late', 40)
  await node.run(60)
  expect([node.ends, late.starts]).toEqual([[], 0])
  expect(node.memory.warnings()[0]?.message).toBe('the host has only 150 MiB of memory available')
  node.outsideMb = 300
  await node.run(2)
  expect([late.starts, node.memory.warnings()]).toEqual([1, []])
})

test('a program that keeps growing costs one service, which waits for the memory', async () => {
  const { node, db, blog, web } = await shop()
  await node.run(15)
  await node.run(120, () => {
    if (node.availableMb > 20) node.outsideMb += 4
  })
  expect([node.ends, blog.starts]).toEqual([['kill blog'], 1])
  node.outsideMb = 300
  await node.run(5)
  expect([db.starts, blog.starts, web.starts]).toEqual([1, 2, 1])
})

test('a leak is ended also while other programs keep the node short', async () => {
  const { node, web } = await shop()
  await node.run(15)
  node.outsideMb += node.availableMb - 180
  await node.run(5)
  web.leaksMb = 20
  await node.run(20)
  expect(node.ends).toEqual(['kill web'])
})

test('a steady database goes when nothing else is left, with its stop signal', async () => {
  const node = new SimulatedNode()
  await node.add('db', 900, stateful)
  await node.run(15)
  node.outsideMb += node.availableMb - 100
  await node.run(60)
  expect(node.ends).toEqual(['signal db'])
})

test('a container that has outlived fnd is admitted on the host that it fills', async () => {
  const node = new SimulatedNode()
  const db = new Service(totalMb)
  db.usedMb = totalMb
  node.services.set('db', db)
  await node.run(2)
  await node.add('db', totalMb, stateful)
  expect(db.starts).toBe(0)
  using _admission = node.memory.admitSurvivors('db', 1)
  await node.run(30)
  expect([node.ends, db.starts]).toEqual([[], 1])
})

test('buffers that fill the host are freed, and no service is ended for them', async () => {
  const budget = new BufferBudget()
  const node = new SimulatedNode(undefined, freeBytes => budget.fitInto(freeBytes))
  await node.add('shop', 1400)
  const claims = Array.from({ length: 18 }, () => {
    const shed = () => {
      claim.resize(0)
      node.outsideMb -= 10
    }
    const claim = new Claim({ shed }, 'crowded', budget)
    claim.resize(10 * 2 ** 20)
    node.outsideMb += 10
    return claim
  })
  await node.run(30)
  expect(node.ends).toEqual([])
  expect(claims.filter(({ bytes }) => bytes === 0).length).toBeWithin(3, 10)
})
