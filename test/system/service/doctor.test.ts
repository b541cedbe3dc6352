/** `fnd doctor` against the files of a systemd service that is not running. */
import { expect, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { run } from '../../tls/clients.ts'

test('while the service is down, doctor checks its settings', async () => {
  const script = `set -e
    mount -t tmpfs none /etc
    mount -t tmpfs none /var/lib
    ip link set lo up
    mkdir -p /etc/fnd /etc/systemd/system /var/lib/fnd
    touch /etc/systemd/system/fnd.service
    echo FND_TLS_CERT_FILE=/etc/fnd/lost.pem > /etc/fnd/fnd.env
    exec "$0" doctor`
  const env = { PATH: `${process.env.PATH}:/usr/sbin`, HOME: '/nonexistent' }
  const { code, out } = await run(['unshare', '--mount', '--net', 'sh', '-c', script, binary], env)
  expect(out).toContain('MB free in /var/lib/fnd')
  expect(out).toContain('FAIL  certificate /etc/fnd/lost.pem: ENOENT')
  expect(out).toContain('ok    function: a test function started and responded')
  expect(out).toContain('isolation: memory and cpu: not checked')
  expect(out).not.toContain('isolation: memory:')
  expect(code).toBe(1)
})
