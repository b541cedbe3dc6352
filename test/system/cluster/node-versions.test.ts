/** A service with the runtime `node` runs only where the host's Node fits its `engines`. */
import { expect, test } from 'bun:test'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { binary } from '../../e2e/fnd.ts'
import { deployService, tryService } from '../../exec/service/setup.ts'
import { until } from '../../until.ts'

test('trials and calls go to the node that fits, and its loss is reported', async () => {
  await using cluster = await LocalCluster.prepare(3)
  const [without, old, fitting] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  mkdirSync(join(old.dir, 'bin'))
  writeFileSync(join(old.dir, 'bin/node'), '#!/bin/sh\necho 12.0.0 /bin/false', { mode: 0o755 })
  for (const node of [without, old]) await node.start('env', [`PATH=${node.dir}/bin`, binary])
  await fitting.start()
  await cluster.waitUntilHealthy()

  const service = { engines: { node: '>=18' } }
  const settings = { runtime: 'node' }
  expect(await tryService(without, service, { settings })).toMatchObject({ status: 200 })
  const failed = await tryService(old, { ...service, web: 'echo no; exit 1' }, { settings })
  expect(failed.failure).toMatchObject({ cause: 'exit', output: 'no', runtime: 'node' })
  const none = await tryService(without, { engines: { node: '14' } }, { settings })
  expect(none.message).toMatch(/needs Node 14 .*found: .*12\.0\.0/)

  const { fn, run } = await deployService(without, service, { settings })
  const expectCallOnNode = async (node: typeof without) => {
    await until(async () => {
      const route = await (await node.request('GET', `/fnd/v1/fns/${fn.id}/route`)).text()
      return route.match(/no fitting version of Node/g)?.length === 2
    })
    expect(await run('typeof Bun', node)).toBe('undefined')
  }
  for (const node of cluster.nodes) await expectCallOnNode(node)

  const stateNow = async () => (await without.api('GET', '/fnd/v1/services')).items[0]
  await fitting.stop('SIGKILL')
  await until(async () => (await stateNow()).state === 'down', 'the service is down')
  expect((await stateNow()).reason).toStartWith('no node that is up has the Node')
  await fitting.start()
  await cluster.waitUntilHealthy()
  await expectCallOnNode(without)
  expect((await stateNow()).state).toBe('up')
})
