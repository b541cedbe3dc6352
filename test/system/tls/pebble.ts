/** Pebble, an ACME server for tests, with a DNS server for which every name is 127.0.0.1. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePort } from '../../launcher.ts'
import { curl } from '../../tls/clients.ts'
import { until } from '../../until.ts'
import { makeCerts } from '../docker/certs.ts'

/** Starts Pebble, which fetches challenges from `httpPort`. `settings` go into its config file. */
export async function startPebble(httpPort: number, settings: object = {}) {
  if (Bun.which('pebble') === null) throw new Error('missing: pebble. Install it (see .ci/run).')
  await using stack = new AsyncDisposableStack()
  const dir = mkdtempSync(join(tmpdir(), 'fnd-pebble-'))
  stack.defer(() => rmSync(dir, { recursive: true }))
  makeCerts(dir, ['127.0.0.1', 'localhost'])
  const address = async () => `127.0.0.1:${await freePort()}`
  const [listenAddress, managementListenAddress] = [await address(), await address()]
  const [dns, dnsAdmin] = [await address(), await address()]
  const keys = { certificate: 'server-cert.pem', privateKey: 'server-key.pem' }
  const pebble = { listenAddress, managementListenAddress, httpPort, ...keys, ...settings }
  writeFileSync(join(dir, 'config.json'), JSON.stringify({ pebble }))
  const env = { PATH: process.env.PATH, PEBBLE_VA_NOSLEEP: '1', PEBBLE_AUTHZREUSE: '0' }
  const spawn = (...command: string[]) => {
    const options = { cwd: dir, env, stdout: 'ignore', stderr: 'ignore' } as const
    stack.use(Bun.spawn(['setpriv', '--pdeathsig', 'SIGKILL', ...command], options))
  }
  const unused = ['-http01=', '-https01=', '-tlsalpn01=', '-defaultIPv6=']
  spawn('pebble-challtestsrv', '-dns01', dns, '-management', dnsAdmin, ...unused)
  spawn('pebble', '-config', 'config.json', '-dnsserver', dns)
  const [ca, root] = [join(dir, 'ca.pem'), join(dir, 'root.pem')]
  const download = ['--cacert', ca, '-fo', root, `https://${managementListenAddress}/roots/0`]
  await until(async () => (await curl(download)).code === 0, 'pebble responds', 60_000)
  return Object.assign(stack.move(), {
    /** The file of the CA that signs the issued certificates. */
    root,
    /** The folder with the certificate and key of its own listener. */
    dir,
    env: {
      FND_ACME_DIRECTORY: `https://${listenAddress}/dir`,
      FND_ACME_CA_FILE: ca,
      FND_ACME_RESOLVER: dns,
    },
    /** Gives a name another address, or without one 127.0.0.1 again. */
    async setRecord(host: string, ip?: string): Promise<void> {
      const url = `http://${dnsAdmin}/${ip === undefined ? 'clear-a' : 'add-a'}`
      const post = ['-fd', JSON.stringify({ host, addresses: [ip ?? ''] }), url]
      await until(async () => (await curl(post)).code === 0, 'the DNS server responds')
    },
  })
}
