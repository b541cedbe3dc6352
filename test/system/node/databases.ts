/** Debian's PostgreSQL and Redis, with TLS and a password, for the samples of their clients. */
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'

/** PostgreSQL refuses to run as root. */
const asNobody = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups']

/** `dir` must have the files that `makeCertificates` writes. */
export async function startDatabases(dir: string, resources: AsyncDisposableStack) {
  const ports = {
    postgresPort: await freePort(),
    redisPort: await freePort(),
    redisTlsPort: await freePort(),
  }

  async function start(command: string[], readyText: string): Promise<void> {
    const log = Bun.file(join(dir, `${crypto.randomUUID()}.log`))
    const server = Bun.spawn([...asNobody, ...command], { cwd: dir, stdout: log, stderr: log })
    resources.defer(async () => {
      server.kill('SIGINT')
      await server.exited
    })
    const isReady = async () => (await Bun.file(log.name ?? '').text()).includes(readyText)
    await until(isReady, `${command[0]} is ready`, 60_000)
  }

  const bin = `/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql').at(-1)}/bin`
  writeFileSync(join(dir, 'password'), 'secret')
  await $`chown -R 65534 ${dir}`
  const access = ['--username=postgres', '--pwfile=password', '--auth=scram-sha-256']
  await $`${asNobody} ${bin}/initdb data ${access} --no-sync --no-locale -E UTF8`.cwd(dir).quiet()
  const postgresFlags = [
    `--port=${ports.postgresPort}`,
    '--listen_addresses=127.0.0.1',
    '--unix_socket_directories=',
    '--fsync=off',
    '--ssl=on',
    `--ssl_cert_file=${dir}/server.crt`,
    `--ssl_key_file=${dir}/server.key`,
  ]
  await start([`${bin}/postgres`, '-D', 'data', ...postgresFlags], 'ready to accept')

  const redisFlags = [
    ['--bind', '127.0.0.1', '--port', `${ports.redisPort}`, '--save', ''],
    ['--tls-port', `${ports.redisTlsPort}`, '--tls-ca-cert-file', 'ca.crt'],
    ['--tls-cert-file', 'server.crt', '--tls-key-file', 'server.key'],
  ]
  await start(['redis-server', ...redisFlags.flat()], 'Ready to accept')
  return ports
}
