/** Debian's dnsmasq binds port 53 on all addresses, beside fnd's resolver in its container. */
import { expect, test } from 'bun:test'
import { $ } from 'bun'
import { Fnd } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { Daemon } from '../docker/daemon.ts'
import { importImage } from '../recipes/images.ts'
import { MountingStack } from './mounting-stack.ts'

const image = { image: 'servers:1', pull_policy: 'never', init: true }

// With userns-remap, recent kernels allow only NAT, and no changes to packets.
test.each([false, true])(
  'a DNS server starts, and answers once a later deploy publishes it (userns-remap: %p)',
  async isRemapped => {
    await using daemon = await Daemon.start({ bridge: true, isRemapped })
    await importImage(daemon, 'servers:1')
    await using fnd = await Fnd.start({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' })
    using stack = new MountingStack(fnd, 'shop')
    const port = await freePort()
    const options = '-k -R -h -u root -g root --host-record=shop.test,192.0.2.1'
    const servicesOf = (more = {}) => ({
      // It exits if the port is taken. It forwards other names, as such servers do under Docker.
      dns: {
        ...image,
        command: `dnsmasq ${options} --server=127.0.0.11`,
        ports: [`${port}:53/udp`],
        ...more,
      },
      db: { ...image, command: 'sleep 9999' },
    })
    const lookUp = async (name: string) => {
      const text = await $`busybox nslookup -type=a ${name} 127.0.0.1:${port}`.nothrow().text()
      return /Name:.*\nAddress: (\S+)/.exec(text)?.[1]
    }

    expect(await stack.deploy(servicesOf())).toContain(`${port}:53/udp`)
    await stack.deploy(servicesOf({ 'x-fnd': { publish: [`${port}:53/udp`] } }))
    const expectAnswers = async () => {
      expect(await until(() => lookUp('shop.test'), 'an answer', 60_000)).toBe('192.0.2.1')
      expect(await until(() => lookUp('db.'), 'a forwarded answer', 60_000)).toStartWith('10.')
    }
    await expectAnswers()
    await fnd.stop('SIGKILL')
    await fnd.start()
    await expectAnswers()
    await fnd.stop()
  },
  600_000,
)
