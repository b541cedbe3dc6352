/** A service with the runtime `node` runs only where the host's Node fits its `engines`. */
import { expect, test } from 'bun:test'
import { chmodSync, copyFileSync, mkdirSync, realpathSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { deployService, server, tryService } from '../../exec/service/setup.ts'
import { until } from '../../until.ts'

const site = { Procfile: 'web: node server.js', 'server.js': server }

test('trials and calls go to the node that fits, and its loss is reported', async () => {
  await using cluster = await LocalCluster.prepare(3)
  const [without, old, fitting] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  mkdirSync(join(old.dir, 'bin'))
  writeFileSync(join(old.dir, 'bin/node'), '#!/bin/sh\necho 12.0.0 /bin/false', { mode: 0o755 })
  for (const node of [without, old]) await node.start('env', [`PATH=${node.dir}/bin`, binary])
  await fitting.start()
  await cluster.waitUntilHealthy()

  using user = new Workspace(fitting, site)
  expect((await user.run('deploy . --app mixed')).stderr).toContain(
    'runs on the embedded runtime, because not every node has Node',
  )
  await user.ok('apps rm mixed --recursive --yes')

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

test('a Node in a home directory fits only if it runs in the sandbox', async () => {
  await using fnd = new Fnd()
  const bin = join(fnd.dir, 'home/bin')
  const node = join(bin, 'node')
  mkdirSync(bin, { recursive: true, mode: 0o700 })
  copyFileSync(realpathSync(Bun.which('node') ?? ''), node)
  chmodSync(node, 0o700)
  await fnd.start('env', [`PATH=${bin}:${process.env.PATH}`, binary])
  using user = new Workspace(fnd, site)
  const runtimeOf = async (app: string) => {
    const { url } = await user.json(`deploy . --app ${app}`)
    return (await fetch(url, { method: 'POST', body: 'typeof Bun' })).json()
  }
  expect(await runtimeOf('denied')).toBe('object')
  chmodSync(node, 0o755)
  expect(await runtimeOf('allowed')).toBe('undefined')
})
