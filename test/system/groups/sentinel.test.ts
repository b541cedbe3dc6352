/** A real program as two groups of a Compose file. The sentinels have no volumes. */
import { expect, test } from 'bun:test'
import type { WireVolume } from '../../../src/wire/volumes.ts'
import { until } from '../../until.ts'
import { MountingStack } from '../compose/mounting-stack.ts'
import { startDaemons, startDockerCluster } from '../docker/cluster.ts'
import { makeServiceImage } from '../docker/service-images.ts'

const scripts = {
  '/primary': `#!/bin/sh
for one in s1 s2 s3; do
  timeout 2 redis-cli -h $one -p 26379 sentinel get-master-addr-by-name db | grep ^r && exit
done
echo r1`,
  '/redis': `#!/bin/sh
primary=$(/primary)
[ $primary = $ME ] || set -- --replicaof $primary 6379
exec redis-server --protected-mode no --dir /data --appendonly yes --replica-announce-ip $ME "$@"`,
  '/sentinel': `#!/bin/sh
printf 'sentinel %s\\n' 'resolve-hostnames yes' 'announce-hostnames yes' "announce-ip $ME" \\
  "myid $(echo $ME | sha1sum | cut -c-40)" "monitor db $(/primary) 6379 2" \\
  'down-after-milliseconds db 15000' 'failover-timeout db 10000' > /tmp/conf
exec redis-server /tmp/conf --sentinel`,
}

function servicesOf(LEVEL: string): object {
  const member = (ME: string, program: string, more = {}): [string, object] => {
    const own = { command: [`/${program}`], 'x-fnd': { replica_group: program } }
    return [
      ME,
      { image: 'redis:1', pull_policy: 'never', environment: { ME, LEVEL }, ...own, ...more },
    ]
  }
  const test = 'redis-cli info replication | grep -E "role:master|link_status:up"'
  const members = [1, 2, 3].flatMap(n => [
    member(`r${n}`, 'redis', {
      volumes: [`r${n}:/data`],
      healthcheck: { test },
      depends_on: n > 1 ? ['r1'] : [],
    }),
    member(`s${n}`, 'sentinel', { depends_on: ['r1'] }),
  ])
  return Object.fromEntries(members)
}

test('Redis with Sentinel keeps a key through a deploy, a drain and a replacement', async () => {
  await using resources = new AsyncDisposableStack()
  const daemons = await startDaemons(resources, 3)
  const [{ docker, host: dockerHost }] = daemons
  await makeServiceImage(docker, 'redis', 'redis:1', [], scripts)
  const cluster = await startDockerCluster(resources, daemons, { FND_ELECTION_TIMEOUT: '5s' })
  using stack = new MountingStack(cluster.node(0), 'shop')
  const options = { dockerHost, top: { volumes: { r1: null, r2: null, r3: null } } }
  await stack.deploy(servicesOf('1'), options)
  const volumes: WireVolume[] = await stack.json('volumes')
  expect(new Set(volumes.map(one => `${one.replica_group} ${one.node}`)).size).toBe(6)
  const nodeOf = (name: string) => volumes.find(one => one.function === `shop/${name}`)?.node
  const run = async (line: string, on = 'r1') =>
    (await stack.run(`exec shop/${on} -- ${line}`)).stdout.trim()
  expect(await run('redis-cli -h r1 set key kept')).toBe('OK')

  expect(await stack.deploy(servicesOf('2'), options)).toContain('r3: waiting for its turn')
  const primary = await run('/primary')
  const other = primary === 'r2' ? 'r3' : 'r2'
  await stack.ok(`nodes drain ${nodeOf(primary)}`)
  expect((await stack.ok('volumes')).match(/parked/g)).toHaveLength(2)
  const hasSuccessor = async () => ![primary, ''].includes(await run('/primary', other))
  await until(hasSuccessor, 'the sentinels elect another primary', 120_000)
  await stack.ok(`nodes undrain ${nodeOf(primary)}`)
  await stack.ok(`volumes replace shop/${primary} --yes`)
  const hasKey = async () => (await run(`redis-cli -h ${primary} get key`, other)) === 'kept'
  await until(hasKey, 'the empty member has copied the key')
}, 600_000)
