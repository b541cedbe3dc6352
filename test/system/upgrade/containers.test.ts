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

const waitMs = 90_000
const echoFiles = {
  // Zombies are no clients. busybox's nc never reaps its first child if that exits at once, as it
  // does after fnd's readiness probe.
  '/db': `#!/bin/sh
has_clients() { grep -qs '(cat) [^Z]' /proc/[0-9]*/stat; }
trap 'while has_clients; do sleep 0.1; done; echo all clients have left; exit' TERM
nc -ll -p 7 -e /bin/cat &
wait`,
  '/client': '#!/bin/sh\nexec httpd -f -p 80',
}
const echoProject = `name: shop
functions:
  db: { image: 'echo:1', pull: never, start: /db, tcp: [7], volumes: [/data] }
  client: { image: 'echo:1', pull: never, start: /client, port: 80, min_instances: 1 }
`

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

test(
  'containers of 0.7.0 get the direct path, whose connections outlive an upgrade and a crash',
  async () => {
    await using machine = await Machine.boot('node1', { hasDockerDisk: true })
    await machine.put(await binaryOf(releaseOf('a25ffae')), 'released')
    await machine.put(binary, 'fnd')
    await machine.run('systemctl enable --now docker')
    const image = new Blob([await buffer(serviceImageOf('httpd', echoFiles).tar)])
    await machine.run('docker import - echo:1', image)
    await machine.write('shop/app.yaml', echoProject)
    await machine.run('./released service install; cd shop; fnd deploy')
    const containers = () => machine.run('docker ps -q --filter label=fnd.io/fn-id | sort')
    const before = await containers()
    const isDirect = async () => /ok +direct path/.test(await machine.run('fnd doctor || true'))
    await machine.run('./fnd service install')
    await until(isDirect, 'the direct path', waitMs)

    const client = await machine.run(`docker ps --no-trunc | awk '/\\/client/ { print $1 }'`)
    const inClient = (line: string) => machine.run(`docker exec ${client} sh -c '${line}'`)
    await inClient(': > /tmp/sent')
    await machine.run(`docker exec -d ${client} sh -c 'tail -f /tmp/sent | nc db 7 > /tmp/got'`)
    const expectEcho = async (word: string) => {
      await inClient(`echo ${word} >> /tmp/sent`)
      await until(async () => (await inClient('cat /tmp/got')).includes(word), word, waitMs)
    }
    await expectEcho('first')
    const mainPid = () => machine.run('systemctl show fnd -P MainPID')
    for (const [word, line] of [
      ['upgraded', './fnd service install'],
      ['crashed', 'kill -9 $(systemctl show fnd -P MainPID)'],
    ] as const) {
      const pid = await mainPid()
      await machine.run(line)
      await until(async () => ![pid, '0'].includes(await mainPid()), 'fnd runs again', waitMs)
      await until(isDirect, 'the direct path', waitMs)
      await expectEcho(word)
    }
    expect(await containers()).toBe(before)

    // The server exits only once its client's stream has ended.
    await machine.run('fnd restart shop/db')
    expect(await machine.run('fnd logs shop/db')).toContain('all clients have left')
  },
  storyMs,
)
