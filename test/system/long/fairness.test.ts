/** Two apps on a node that one of them fills, with real instances. */

import { expect, test } from 'bun:test'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

const slow = { source: "export default () => Bun.sleep(1000).then(() => 'slow')" }
const quick = { source: 'const id = crypto.randomUUID(); export default () => id' }

/** Starts callers that repeat their call until `stop`, which returns the statuses they saw. */
function load(url: string, callers: number) {
  const statuses = new Set<number>()
  let isStopped = false
  const all = Array.from({ length: callers }, async () => {
    while (!isStopped) {
      const response = await fetch(url)
      statuses.add(response.status)
      await response.text()
      if (!response.ok) await Bun.sleep(20)
    }
  })
  return {
    statuses,
    async stop(): Promise<number[]> {
      isStopped = true
      await Promise.all(all)
      return [...statuses].sort()
    },
  }
}

test("slow calls that fill the memory do not block another app's calls", async () => {
  await using fnd = await Fnd.start({ FND_MAX_TOTAL_MEMORY_BYTES: String(320 * 2 ** 20) })
  const greedy = await fnd.deploy('slow', slow, { app: 'greedy', settings: { concurrency: 1 } })
  const other = await fnd.deploy('quick', quick, { app: 'other' })
  const calls = load(greedy.url, 8)
  await until(async () => (await fnd.describe(greedy.id)).busy === 2, 'the node is full', 40_000)
  const instances = new Set<string>()
  for (let each = 0; each < 8; each++) {
    const response = await fetch(other.url)
    expect(response.status).toBe(200)
    instances.add(await response.text())
    await Bun.sleep(300)
  }
  expect([instances.size, await calls.stop()]).toEqual([1, [200]])
})

test("slow calls that fill the waiting queue do not block another app's call", async () => {
  await using fnd = await Fnd.start({ FND_MAX_WAITING: '4' })
  const settings = { concurrency: 1, 'max-instances': 1 }
  const greedy = await fnd.deploy('slow', slow, { app: 'greedy', settings })
  const other = await fnd.deploy('quick', quick, { app: 'other' })
  const calls = load(greedy.url, 12)
  await until(() => calls.statuses.has(503) && calls.statuses.has(200), 'the queue is full', 30_000)
  expect((await fetch(other.url)).status).toBe(200)
  await calls.stop()
})
