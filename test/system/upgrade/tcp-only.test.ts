/** Under 0.9.0, a port in both `port` and `tcp` refuses visitors unless it has a marker. */
import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { startDockerNode, withoutNetworkPool } from '../docker/shared.ts'
import { binaryOf, lastRelease } from './releases.ts'

test('neither the upgrade nor a restore by either client publishes a closed service', async () => {
  const released = await binaryOf(lastRelease)
  await using daemon = await Daemon.start({ bridge: true })
  await makeServiceImage(daemon.docker, 'httpd', 'server:1', ['CMD ["/server"]'], {
    '/server': '#!/bin/sh\necho page > /www/index.html\nexec httpd -f -p 80 -h /www',
  })
  await using fnd = await startDockerNode(daemon, withoutNetworkPool, released)
  const common = { image: 'server:1', pull: 'never', port: 80, tcp: [80], stop_timeout: 1 }
  const services = { open: { ...common, path: '/open' }, closed: { ...common, path: '/closed' } }
  using user = new Workspace(fnd, { 'app.yaml': JSON.stringify({ name: 'shop', services }) })
  const pagesOf = (app: string) =>
    Promise.all(['open', 'closed'].map(async name => (await user.get(`/t/${app}/${name}/`)).trim()))
  fnd.client = released
  await user.ok('deploy')
  await user.ok('fns update shop/closed --annotation fnd-deploy/shared-port=')
  await user.ok('restart shop/closed')
  await user.ok('backup old.backup')
  expect(await pagesOf('shop')).toEqual(['page', '404'])
  await until(async () => (await daemon.appContainerIds()).length === 2)
  const before = await daemon.appContainerIds()

  await fnd.stop('SIGKILL')
  await fnd.start()
  expect(await pagesOf('shop')).toEqual(['page', '404'])
  const { stderr } = await user.run('deploy --prune')
  expect(stderr).toMatch(/closed stays private.*fnd\.io\/tcp-only/)
  expect(await pagesOf('shop')).toEqual(['page', '404'])
  await user.ok('fns update shop/closed --annotation fnd.io/tcp-only=false')
  expect(await pagesOf('shop')).toEqual(['page', 'page'])
  expect(await daemon.appContainerIds()).toEqual(before)

  await user.ok('restore old.backup --app shop --as copy')
  await user.ok('start copy')
  expect(await pagesOf('copy')).toEqual(['page', '404'])
  fnd.client = released
  await user.ok('restore old.backup --app shop --yes')
  expect(await pagesOf('shop')).toEqual(['page', '404'])
}, 600_000)
