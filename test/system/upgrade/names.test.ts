/** Releases gave names addresses in other ranges, which a running program may have cached. */
import { expect, test } from 'bun:test'
import { announceUpgrade } from '../../../src/config/upgrade.ts'
import { until } from '../../until.ts'
import { MountingStack, makeShellImage, shellService } from '../compose/mounting-stack.ts'
import { Daemon } from '../docker/daemon.ts'
import { startDockerNode, withoutNetworkPool } from '../docker/shared.ts'
import { binaryOf, releaseOf } from './releases.ts'

const waitMs = 60_000

test.each([
  ['d661c39', '127.'],
  ['e28ea66', '247.'],
])(
  'containers of %s keep their addresses in %s, and new ones get others',
  async (commit, range) => {
    const released = await binaryOf(releaseOf(commit))
    await using daemon = await Daemon.start({ bridge: true })
    await makeShellImage(daemon.docker)
    await using fnd = await startDockerNode(daemon, withoutNetworkPool, released)
    using stack = new MountingStack(fnd, 'shop')
    const services = {
      web: shellService([]),
      db: shellService(['rows:/data'], {
        'x-fnd': { tcp: [5432] },
        command: `sh -c 'httpd -p 5432 -h /www; exec httpd -f -p 8080 -h /www'`,
      }),
    }
    const top = { volumes: { rows: null } }
    await stack.deploy(services, { client: released, top })
    const inWeb = (line: string) => stack.sh('web', line)
    const addressOfDb = () => inWeb(`awk '$2 == "db" { print $1 }' /etc/hosts`)
    const privateAddress = async () => (await stack.json('fns show shop/db')).tcp[0].address
    const containers = async () => (await daemon.docker.listContainers()).map(({ Id }) => Id).sort()
    /** The server sees the client's own address only on the direct path. */
    const expectDirect = async (address: string) => {
      const ask = `wget -qO- --header 'X-Line: echo $REMOTE_ADDR' http://${address}/cgi-bin/sh`
      const isDirect = async () =>
        (await inWeb(ask)).replace(/.*:|]/g, '') === (await inWeb('hostname -i'))
      await until(isDirect, `a direct connection to ${address}`, waitMs)
    }
    const before = [await addressOfDb(), await privateAddress(), await containers()]
    expect(before[0]).toStartWith(range)

    {
      using _ = announceUpgrade(fnd.pid)
      expect(await fnd.stop()).toBe(0)
    }
    await fnd.start()
    await expectDirect(`${before[0]}:5432`)
    await expectDirect(before[1])
    expect(await inWeb('nslookup -type=a db. 127.0.0.11')).toContain(before[0])
    await stack.deploy(services, { top })
    expect([await addressOfDb(), await privateAddress(), await containers()]).toEqual(before)

    await stack.ok('restart shop/web --yes')
    await until(async () => (await addressOfDb()).startsWith('10.'), 'the new container', waitMs)
    await expectDirect('db:5432')
    await expectDirect(before[1])
    expect(await stack.sh('db', 'wget -qO- http://web:8080/')).toBe('hello from httpd')
  },
  600_000,
)
