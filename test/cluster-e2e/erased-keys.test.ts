/** What stays on the disk of a node that has been removed. */
import { expect, test } from 'bun:test'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binary, type Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { cli, clusterTimeoutMs, LocalCluster } from './local-cluster.ts'

/** The lines of a node's key files, as text and as the bytes that they encode. */
function keysOf({ dataDir }: Fnd): Buffer[] {
  return ['admin.token', 'secrets.key', 'cluster/ca.key', 'cluster/node.key']
    .flatMap(name => readFileSync(join(dataDir, name), 'utf8').match(/[\w+/=-]{40,}/g) ?? [])
    .flatMap(text => [Buffer.from(text), Buffer.from(text, 'base64')])
}

function filesWith(keys: readonly Buffer[], { dataDir }: Fnd): string[] {
  return readdirSync(dataDir, { recursive: true, withFileTypes: true })
    .flatMap(entry => (entry.isFile() ? join(entry.parentPath, entry.name) : []))
    .filter(path => {
      const bytes = readFileSync(path)
      return keys.some(key => bytes.includes(key))
    })
}

test('a node erases every key, whether it leaves or learns of its removal later', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '2s' })
  const [first, leaving, lost] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  const secret = crypto.randomUUID()
  await first.api('PUT', `/fnd/v1/apps/${await first.appId('shop')}/secrets`, {
    set: { KEY: secret },
  })
  const keys = [Buffer.from(secret), ...keysOf(first)]
  for (const key of ['secrets-key', 'admin-token'])
    expect(await cli(first, 'rotate', key)).toMatchObject({ code: 0 })
  await cluster.waitUntilConverged()
  keys.push(...keysOf(leaving), ...keysOf(lost))
  writeFileSync(join(leaving.dataDir, 'secrets.key.replaced'), keys[1] ?? '')

  await lost.stop()
  const remove = async () => (await cli(first, 'nodes', 'rm', '--force', '3')).code === 0
  await until(remove, 'the stopped node is removed', clusterTimeoutMs)
  expect(filesWith(keys, lost)).toHaveLength(4)
  lost.launch([binary])
  expect(await lost.exited).toBe(1)
  expect(filesWith(keys, lost)).toEqual([])

  expect(await cli(leaving, 'leave')).toMatchObject({ code: 0 })
  expect(await leaving.exited).toBe(0)
  expect(filesWith(keys, leaving)).toEqual([])
  expect(filesWith(keys, first)).toHaveLength(4)

  // A crash may have interrupted the erasure.
  writeFileSync(join(leaving.dataDir, 'admin.token'), first.token)
  leaving.launch([binary])
  expect(await leaving.exited).toBe(1)
  expect(leaving.logText()).toContain('Node 2 was removed from the cluster')
  expect(filesWith(keys, leaving)).toEqual([])

  await first.stop()
  const recovery = await leaving.runBeside([binary, 'recover', '--data', leaving.dataDir, '--yes'])
  expect(recovery.stdout + recovery.stderr).toContain('has erased its keys')
  await leaving.start(binary, ['--join', ''])
  expect((await cli(leaving, 'apps', 'list')).stdout).toContain('shop')
})
