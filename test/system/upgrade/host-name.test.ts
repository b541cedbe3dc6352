/** RabbitMQ files its data under its host name, and 0.7.0 did not apply `hostname`. */
import { expect, test } from 'bun:test'
import { Fnd } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImages } from '../docker/service-images.ts'
import { Reader, recipeMs } from '../recipes/reader.ts'
import { binaryOf, releaseOf } from './releases.ts'

/** The release gave every container an init process, so the file has to ask for one. */
const files = {
  'compose.yaml': `name: shop
services:
  broker: {image: 'like-rabbitmq:1', hostname: rabbit, init: true}`,
  'changed.yaml': 'services: {broker: {environment: [ROUND=2]}}',
  'renamed.yaml': 'services: {broker: {x-fnd: {container_hostname: rabbit}}}',
}

test(
  'a broker of 0.7.0 keeps its host name and its data until its owner chooses',
  async () => {
    const released = await binaryOf(releaseOf('a25ffae'))
    await using daemon = await Daemon.start({ bridge: true })
    await makeServiceImages(daemon.docker, ['rabbitmq'])
    await using fnd = new Fnd({
      DOCKER_HOST: daemon.host,
      FND_NETWORK_POOL_SIZE: '0',
      FND_LISTEN: `127.0.0.1:${await freePort()}`,
    })
    await fnd.start(released)
    const reader = new Reader({ fnd, caFile: '', dockerHost: daemon.host })
    const container = () => reader.run('docker ps -q --filter label=fnd.io/fn-id')
    const deploy = (more = '') => reader.run(`fnd deploy compose.yaml ${more}`)
    const started = async () =>
      reader.waitFor(`docker logs ${await container()}`, /startup complete/)
    const vhostsAt = async (host: string): Promise<string> => {
      await started()
      return reader.run(`fnd exec shop/broker -- rabbitmqctl -n rabbit@${host} list_vhosts`)
    }
    reader.write(files)
    await reader.run(`${released} deploy compose.yaml`)
    await started()
    const before = await container()
    await reader.run(`docker exec ${before} rabbitmqctl add_vhost orders`)

    await fnd.stop('SIGKILL')
    await fnd.start()
    await reader.waitFor('fnd logs shop/broker', /has kept running/)
    expect(await deploy()).toMatch(
      /keeps the host name fnd-broker.*x-fnd.container_hostname: rabbit/,
    )
    expect(await container()).toBe(before)

    expect(await deploy('changed.yaml')).not.toContain('host name')
    expect(await container()).not.toBe(before)
    expect(await vhostsAt('fnd-broker')).toContain('orders')

    await deploy('renamed.yaml')
    expect(await vhostsAt('rabbit')).not.toContain('orders')
    await fnd.stop()
  },
  recipeMs,
)
