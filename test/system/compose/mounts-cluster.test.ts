import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { replaceFile } from '../../../src/base/files/fsync.ts'
import { until } from '../../until.ts'
import { startDaemons, startDockerCluster } from '../docker/cluster.ts'
import { MountingStack, makeShellImage, shellService } from './mounting-stack.ts'

test('a volume takes over an upload from another node, and stays synced after a move', async () => {
  await using resources = new AsyncDisposableStack()
  const daemons = await startDaemons(resources, 2)
  const [first] = daemons
  await makeShellImage(first.docker)
  const cluster = await startDockerCluster(resources, daemons)
  using stack = new MountingStack(cluster.node(0), 'shop', { 'media/a': '1' })
  const web = shellService(['./media:/media'], { user: 'node' })
  const services = { web, front: shellService(['./media:/media:ro', '/cache']) }
  const asUpload = { dockerHost: first.host, top: { 'x-fnd': { mounts: { './media': 'upload' } } } }
  await stack.deploy(services, asUpload)
  const { id } = await stack.json('fns show shop/web')
  const [own, other] = (await first.containersOf(id)).length > 0 ? [1, 2] : [2, 1]
  await stack.ok(`volumes move shop/front ${other}`)
  expect(await stack.sh('web', 'umask 077; printf B > /media/b')).toBe('')

  await stack.deploy(services, { dockerHost: first.host })
  expect(await stack.sh('front', 'cat /media/*; stat -c :%u:%a /media/b')).toBe('1B:1001:600')
  await stack.ok(`volumes move shop/front ${own}`)
  stack.write({ 'media/a': '2', 'media/b': '2' })
  expect(await stack.deploy(services, { dockerHost: first.host })).toContain('have changed b in')
  expect(await stack.sh('web', 'cat /media/*')).toBe('2B')

  // A node that has stopped before it could deliver a container's files names them.
  const third = cluster.node(2)
  await third.stop()
  const claim = { fnId: id, hash: '', mounts: { '/media': '0/media' }, targets: ['/media'] }
  await Bun.write(join(third.dataDir, 'written-uploads/a/0/media/c'), 'C')
  replaceFile(join(third.dataDir, 'written-uploads/a/claim.json'), JSON.stringify(claim))
  const declined = await stack.run(`recover --data ${third.dataDir}`, { stdin: 'no\n' })
  expect(declined.stdout + declined.stderr).toContain('written-uploads has the only copy')
  await cluster.node(own - 1).stop()
  await third.start()
  using onThird = new MountingStack(third, 'shop')
  await until(async () => (await third.metric('fnd_raft_has_leader')) === 1, 'a leader', 60_000)
  const backup = await onThird.run('backup waiting.backup')
  expect(backup.stdout + backup.stderr).toContain('in written-uploads on node 3')
}, 400_000)
