/** The autoscaling hint of the compiled binary under real load. */

import { expect, test } from 'bun:test'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

const sleeping = { source: 'export default async () => { await Bun.sleep(1500); return "slept" }' }

test('a node whose calls wait for memory recommends a second node, with a reason', async () => {
  await using fnd = await Fnd.start({ FND_MAX_TOTAL_MEMORY_BYTES: String(256 * 1024 * 1024) })
  const scale = () => fnd.api('GET', '/fnd/v1/scale')
  await until(async () => (await scale()).nodes_now === 1, 'the node is listed')
  expect(await scale()).toMatchObject({
    hint: 'steady',
    nodes: 1,
    missing: [],
    reasons: [{ code: 'voters' }, { code: 'changed' }],
  })
  const fn = await fnd.deploy('sleeping', sleeping, {
    memory: 128,
    settings: { concurrency: 1 },
  })
  const over = new AbortController()
  const callers = Array.from({ length: 6 }, async () => {
    while (!over.signal.aborted) await fetch(fn.url).then(response => response.text())
  })
  // Suppress the callers' rejections, so that a failure below is the only one reported.
  for (const caller of callers) caller.catch(() => undefined)
  await until(async () => (await scale()).hint === 'out', 'the hint is `out`', 120_000)
  const { nodes, reasons, items } = await scale()
  expect(nodes).toBe(2)
  expect(reasons).toEqual([
    {
      code: 'memory',
      message: expect.stringMatching(
        /^calls waited up to \d\.\d s for a slot in the last \d+ s on 1 of 1 node: memory /,
      ),
    },
  ])
  expect(items).toMatchObject([{ id: 1, memory_mb: 256, memory_mb_used: 256, refused: 0 }])
  expect(items[0].wait_ms).toBeGreaterThan(1000)
  const metric = /^fnd_scale_nodes_to_add\{reason="memory"\} 1$/m
  const metrics = async () => (await fetch(`${fnd.url}/metrics`)).text()
  await until(async () => metric.test(await metrics()), 'the metric shows the hint', 30_000)
  over.abort()
  await Promise.all(callers)
}, 180_000)
