/**
 * Three nodes under load, and a service that starts only when the test lets it. Every request must
 * succeed while it cannot start, which shows that none waits for a start, however long that takes.
 */
import { expect, test } from 'bun:test'
import { cli, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Gate } from '../../deploy/gated-service.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'

/** Keeps one request in flight through each node that is up. */
function startLoad(cluster: LocalCluster) {
  const load = { down: -1, isOver: false, failures: [] as string[], counts: [0, 0, 0] }
  const running = cluster.nodes.map(async (node, at) => {
    for (; !load.isOver; await Bun.sleep(25)) {
      if (load.down === at) continue
      const status = await fetch(`${node.url}/t/shop/web/`).then(async response => {
        const text = await response.text()
        return response.status === 200 && text !== '' ? 200 : `${response.status} ${text}`
      }, String)
      if (status !== 200 && load.down !== at) load.failures.push(`node ${at}: ${status}`)
      load.counts[at] = (load.counts[at] ?? 0) + 1
    }
  })
  const progress = () => {
    const before = [...load.counts]
    const hasMore = (count: number, at: number) =>
      at === load.down || count > (before[at] ?? 0) + 10
    return until(() => load.counts.every(hasMore), 'all nodes respond', 30_000)
  }
  const stop = async () => {
    load.isOver = true
    await Promise.all(running)
  }
  return { load, progress, [Symbol.asyncDispose]: stop }
}

test.each([
  ['an instance on every node', '--min-instances 1', [0]],
  ['a quota for one instance on a node', '--min-instances 1 --memory 400', [1]],
  // Any node may have the instance, so all are restarted.
  ['one instance in the cluster', '--always-on', [0, 1, 2]],
])(
  'no request fails or waits for a start, with %s',
  async (_, flags, restarted) => {
    await using cluster = await LocalCluster.start(3)
    using gate = new Gate()
    using work = new Workspace(cluster.node(1), gate.files('one'))
    const onAll = () => Promise.all(cluster.nodes.map(({ url }) => work.get(`${url}/t/shop/web/`)))
    await work.ok(`apps create shop --memory-quota ${flags.includes('400') ? 600 : 4000}`)
    await work.ok(`deploy web --app shop ${flags}`)
    await using traffic = startLoad(cluster)
    const { load, progress } = traffic
    const whileStarting = async (change: () => Promise<unknown>) => {
      gate.close()
      let isDone = false
      const changing = change().finally(() => {
        isDone = true
      })
      await until(() => gate.waits > 0 || isDone, 'a new instance starts', 60_000)
      await progress()
      gate.isOpen = true
      await changing
    }
    work.write(gate.files('two'))
    for (const [line, after] of [
      ['deploy web --app shop --no-check', 'two - -'],
      ['config set shop A=1', 'two 1 -'],
      ['rollback shop/web', 'one 1 -'],
    ] as const) {
      await whileStarting(() => work.ok(line))
      expect(await onAll(), line).toEqual([after, after, after])
    }
    expect(await work.fails('deploy web --app shop --no-check --config A=bad')).toContain(
      'A is bad',
    )
    for (const at of restarted) {
      const node = cluster.node(at)
      await whileStarting(async () => {
        load.down = at
        await cluster.restart(at)
        load.down = -1
        await until(async () => (await cli(node, 'status')).code === 0, 'it is healthy', 60_000)
      })
    }
    expect(await onAll()).toEqual(['one 1 -', 'one 1 -', 'one 1 -'])
    expect(load.failures).toEqual([])
  },
  240_000,
)
