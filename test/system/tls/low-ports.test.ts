/** Ports 80 and 443 as `nobody`, in a network namespace of the test's own. Needs root. */
import { expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { copyFileSync } from 'node:fs'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { run } from '../../tls/clients.ts'
import { makeCerts } from '../docker/certs.ts'

test('one capability allows ports 80 and 443, and functions do not inherit it', async () => {
  await using fnd = new Fnd({
    FND_LISTEN: '127.0.0.1:443',
    FND_REDIRECT_LISTEN: '127.0.0.1:80',
    FND_TLS_CERT_FILE: 'server-cert.pem',
    FND_TLS_KEY_FILE: 'server-key.pem',
  })
  makeCerts(fnd.dir, ['127.0.0.1'])
  copyFileSync(binary, `${fnd.dir}/fnd`)
  const file = `${fnd.dir}/code/status.js`
  await Bun.write(file, "export default () => Bun.file('/proc/self/status').text()")
  execFileSync('chown', ['-R', '65534:65534', fnd.dir])
  const asNobody = 'ip link set lo up; exec setpriv --reuid 65534 --regid 65534 --clear-groups'
  const start = (flags: string) =>
    fnd.start('unshare', ['--net', 'sh', '-c', `${asNobody} ${flags} ./fnd 2>&1`])
  await expect(start('')).rejects.toThrow('port 443 needs the capability CAP_NET_BIND_SERVICE')

  await start('--inh-caps +net_bind_service --ambient-caps +net_bind_service')
  expect(fnd.logText()).toContain('"peers":"127.0.0.1:8081"')
  const inside = (...words: string[]) =>
    run(['nsenter', '--net', '--target', String(fnd.pid), ...words], fnd.environment)
  expect(await inside(binary, 'deploy', file)).toMatchObject({ code: 0 })
  const url = 'http://127.0.0.1/t/default/status'
  const { out } = await inside('curl', '-L', '--cacert', `${fnd.dir}/ca.pem`, url)
  expect(out).toMatch(/CapPrm:\s0{16}\sCapEff:\s0{16}/)
})
