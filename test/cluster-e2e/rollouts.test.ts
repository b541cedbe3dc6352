import { expect, test } from 'bun:test'
import { Workspace } from '../deploy/workspace.ts'
import { until } from '../until.ts'
import { LocalCluster } from './local-cluster.ts'

test('a change waits for the home of its volume, and is then tried there', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  const [first, home] = [cluster.node(0), cluster.node(1)]
  using user = new Workspace(first, {
    Procfile: 'worker: echo "mode is $MODE"; test "$MODE" = good && exec sleep 600',
  })
  await user.ok('deploy . --app shop --name jobs --volume data --config MODE=good')
  await user.ok('volumes move shop/jobs 2')
  const { id } = await user.json('fns show shop/jobs')
  await home.stop()

  const change = user.fails('config set shop/jobs MODE=bad')
  await until(async () => {
    const { items } = await first.api('GET', `/fnd/v1/fns/${id}/rollouts`)
    return items[0]?.waits_for === 'home'
  }, 'the rollout waits for the home')
  await home.start()
  expect(await change).toContain('worker.1 ended with exit code 1\n  mode is bad')
  await until(
    async () => /is bad.*is good/s.test(await user.ok('logs shop/jobs')),
    'the old worker runs',
  )
}, 180_000)
