import { expect, test } from 'bun:test'
import { ContainerWeights } from '../../../../src/exec/docker/resources/weights.ts'

function start(weights: ContainerWeights, appId: string) {
  const weight = weights.add(appId)
  const container = {
    isActive: true,
    shares: weight.shares,
    updates: 0,
    release: weight.release,
    async setCpuShares(shares: number) {
      container.shares = shares
      container.updates += 1
    },
  }
  weight.attach(container)
  return container
}

test("an app's weight is divided among its active containers", async () => {
  using weights = new ContainerWeights()
  const [a, b, c] = [start(weights, 'A'), start(weights, 'A'), start(weights, 'A')] as const
  const other = start(weights, 'B')
  const shares = () => [a, b, c, other].map(one => one.shares)
  await weights.rebalance()
  expect(shares()).toEqual([341, 341, 341, 1024])
  b.isActive = false
  c.release()
  await weights.rebalance()
  expect(shares()).toEqual([1024, 341, 341, 1024])
  expect(other.updates).toBe(0)
})

test('a round makes few updates, the most needed first, and rounds settle', async () => {
  using weights = new ContainerWeights()
  const all = Array.from({ length: 64 }, () => start(weights, 'A'))
  const updates = () => all.reduce((sum, one) => sum + one.updates, 0)
  await weights.rebalance()
  expect([updates(), all[0]?.shares]).toEqual([8, 16])
  for (let round = 0; round < 20; round++) await weights.rebalance()
  expect(updates()).toBeLessThan(64)
  expect(all.reduce((sum, one) => sum + one.shares, 0)).toBeWithin(1024, 1280)
})
