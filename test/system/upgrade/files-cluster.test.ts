/** The home of a volume applies its files, whichever node and release a command goes to. */

import { expect, test } from 'bun:test'
import { LocalCluster, leaderOf } from '../../cluster-e2e/local-cluster.ts'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { makeShellImage } from '../compose/mounting-stack.ts'
import { SharedFolderStack } from '../compose/shared-folder.ts'
import { startDaemons } from '../docker/cluster.ts'
import { binaryOf, lastRelease } from './releases.ts'

test('a rollback restarts what shares a folder, with mixed nodes or without its home', async () => {
  await using resources = new AsyncDisposableStack()
  const released = await binaryOf(lastRelease)
  const [daemon] = await startDaemons(resources, 1)
  await makeShellImage(daemon.docker)
  const envOf = (at: number) => ({
    DOCKER_HOST: at === 0 ? daemon.host : 'none',
    FND_NETWORK_POOL_SIZE: '0',
  })
  const cluster = resources.use(await LocalCluster.start(3, envOf, released))
  const [home, first, last] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  // A node that is killed leaves its containers running.
  resources.defer(async () => void (await home.stop()))
  const upgrade = async (node: typeof home) => {
    await node.stop('SIGKILL')
    await node.start(binary)
    await cluster.waitUntilHealthy()
  }
  await upgrade(first)
  using stack = new SharedFolderStack(home, 'shop')
  const viaFirst = { server: first }
  const hasPages = (pages: string) =>
    until(async () => (await stack.pages().catch(String)) === pages, `${pages} serves`, 120_000)
  for (const page of ['one', 'two']) await stack.release(page, { client: released })

  // This release gets the command, and the last one has the volume.
  expect((await stack.run('rollback shop/web --yes', viaFirst)).stderr).toContain(
    'shop/worker restarts',
  )
  expect(await stack.pages()).toBe('one one one')

  // The last release gets the command, and this one has the volume.
  await stack.release('three', { client: released })
  await upgrade(home)
  await hasPages('three three three')
  const args = ['rollback', 'shop/web', '--yes', '--url', last.url, '--token', last.token]
  const { exitCode, stderr } = await Bun.$`${released} ${args}`.quiet().nothrow()
  expect(`${exitCode} ${stderr}`).toMatch(/^0 .*shop\/worker restarts/s)
  expect(await stack.pages()).toBe('one one one')

  // The services may have loaded the files of a failed job, and their containers outlive fnd.
  await upgrade(last)
  await stack.release('four')
  await stack.sh('web', 'touch /data/busy')
  const starts = () => Promise.all(['web', 'worker'].map(name => stack.startOf(name)))
  const before = await starts()
  await stack.release('five', { code: 1 })
  await upgrade(home)
  await hasPages('four four four')
  expect(await starts()).toEqual(before)
  await home.stop('SIGKILL')
  await leaderOf([first, last])
  const rollback = await stack.run('rollback shop --yes', viaFirst)
  expect(`${rollback.code} ${rollback.stderr}`).toMatch(/^[1-9] .*files are not applied yet/s)
  await home.start(binary)
  const haveRestarted = async () =>
    (await starts().catch(() => before)).every(
      id => /^[\da-f-]{36}$/.test(id) && !before.includes(id),
    )
  await until(haveRestarted, 'the home restarts both services', 120_000)
  await hasPages('four four four')
}, 600_000)
