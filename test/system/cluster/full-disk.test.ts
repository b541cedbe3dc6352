/** A cluster whose disks fill up. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { until } from '../../until.ts'
import { startCluster, type TmpfsNode } from './tmpfs-cluster.ts'

setDefaultTimeout(180_000)

const source = 'export default () => "hi"'

function enqueue(node: TmpfsNode, fnId: string): Promise<Response> {
  const headers = { 'fn-invoke-type': 'detached', 'fnd-delay': '1h' }
  return fetch(`${node.url}/invoke/${fnId}`, { method: 'POST', headers, body: 'x' })
}

test('leadership moves from a full disk to the voter that has space', async () => {
  await using cluster = await startCluster()
  const [n1, n2, n3] = cluster.nodes
  const fn = await n1.deploy('hi', { source })
  n2.leaveFree(40)
  n1.leaveFree(10)
  await until(async () => (await n3.status()).leader_name === 'n3', 'n3 leads')
  expect((await enqueue(n3, fn.id)).status).toBe(202)
  expect((await n3.cli('apps', 'create', 'later')).code).toBe(0)
  const { code, warnings } = await n3.status()
  expect(code).toBe(6)
  expect(warnings.filter(one => one.code === 'disk-full').map(one => one.nodes)).toEqual([[1], [2]])

  for (const node of [n1, n2]) node.leaveFree(2000)
  await until(async () => (await n1.status()).code === 0, 'the cluster is healthy')
  await until(async () => (await n1.cli('apps', 'list')).out.includes('later'), 'n1 catches up')
})

test('a leader with no free space transfers leadership and still reports status', async () => {
  await using cluster = await startCluster()
  const [n1, n2] = cluster.nodes
  n1.leaveFree(0)
  await until(async () => /n[23]/.test((await n2.status()).leader_name), 'another node leads')
  await until(
    async () => (await n2.cli('apps', 'create', 'later')).code === 0,
    'a change is accepted',
  )
  const own = (await n2.status()).warnings.filter(one => one.nodes?.includes(1))
  expect(own.map(one => one.code)).toEqual(['disk-full', 'functions-unchecked'])
  n1.leaveFree(2000)
  await until(async () => (await n1.status()).code === 0, 'the cluster is healthy')
})

test('when all disks are full the leader stays, and deletions still work', async () => {
  await using cluster = await startCluster()
  const [n1, n2, n3] = cluster.nodes
  const fn = await n1.deploy('hi', { source })
  const callId = (await enqueue(n1, fn.id)).headers.get('fn-call-id') ?? ''
  const { term } = await n1.status()
  n3.leaveFree(12)
  n2.leaveFree(11)
  // Each node caches its free space for a second.
  await until(async () => (await n1.status()).warnings.length === 2, 'two disks are reported full')
  n1.leaveFree(10)
  await until(
    async () => (await n1.status()).warnings.length === 3,
    'three disks are reported full',
  )
  expect((await enqueue(n1, fn.id)).status).toBe(507)
  expect((await n2.request('POST', '/v2/apps', { name: 'more' })).status).toBe(507)
  expect(await n2.cli('calls', 'cancel', '--yes', callId)).toMatchObject({ code: 0 })
  expect(await n3.cli('calls', 'drop', '--yes', callId)).toMatchObject({ code: 0 })
  await Bun.sleep(2500)
  expect(await n1.status()).toMatchObject({ code: 6, leader_name: 'n1', term })

  // A new leader must be able to commit on a full disk too.
  await n1.stop('SIGKILL')
  await until(async () => /n[23]/.test((await n2.status()).leader_name), 'there is a new leader')
  expect(await n2.cli('fns', 'rm', 'e2e/hi')).toMatchObject({ code: 0 })
  expect(await n3.cli('apps', 'rm', 'e2e')).toMatchObject({ code: 0 })
  expect((await n2.api('GET', '/v2/apps')).items).toEqual([])
})
