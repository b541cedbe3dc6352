/** Containers that a release has started under its own unit. */
import { expect, test } from 'bun:test'
import { buffer } from 'node:stream/consumers'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { notingProject, notingServer } from '../docker/noting-server.ts'
import { serviceImageOf } from '../docker/service-images.ts'
import { Machine } from '../service/machine.ts'
import { storyMs } from '../story.ts'
import { binaryOf, releaseOf } from './releases.ts'

test.each(['b939a12', 'e28ea66'])(
  'an upgrade from %s restarts no database, and an uninstall after a crash stops it',
  async commit => {
    const released = await binaryOf(releaseOf(commit))
    await using machine = await Machine.boot('node1', { hasDockerDisk: true })
    await machine.put(released, 'released')
    await machine.put(binary, 'fnd')
    await machine.run('systemctl enable --now docker')
    const image = new Blob([await buffer(serviceImageOf('httpd', { '/server': notingServer }).tar)])
    await machine.run(`docker import -c 'CMD ["/server"]' - server:1`, image)
    await machine.write('shop/app.yaml', notingProject)
    await machine.run('./released service install; cd shop; fnd deploy')
    const containers = () => machine.run('docker ps -q --filter label=fnd.io/fn-id | sort')
    const before = await containers()
    expect(before.split('\n')).toHaveLength(2)

    await machine.run('./fnd service install')
    for (const name of ['db', 'cache']) {
      const isAdopted = async () =>
        /has kept running/.test(await machine.run(`fnd logs shop/${name}`))
      await until(isAdopted, `${name} is adopted`)
    }
    expect(await machine.run('curl -fsS http://127.0.0.1:8080/t/shop/db/history')).toBe('started')
    expect(await containers()).toBe(before)
    const names = () => machine.run(`docker ps --format '{{.Names}}' | sort`)
    await until(async () => /fnd-shop-cache-\w{8}\nfnd-shop-db-\w{8}$/.test(await names()), 'names')

    // This container's label is made inside the unit's mount namespace, and compared outside of it.
    await machine.run('fnd restart shop/cache')
    await machine.write(
      '/run/systemd/system/fnd.service.d/stay-down.conf',
      '[Service]\nRestart=no\n',
    )
    await machine.run('systemctl daemon-reload; kill -9 $(systemctl show fnd -P MainPID)')
    expect(await machine.run('fnd service uninstall')).toContain('stopping the container')
    expect(await machine.run('docker ps -aq')).toBe('')
    expect(await machine.run('cat /var/lib/fnd/volumes/*/*/files/*/history')).toBe(
      'started\nstopped',
    )
  },
  storyMs,
)
