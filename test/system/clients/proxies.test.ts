/** The manual's proxies, with their own paths, names and ports, in namespaces that have them. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'

const setup = `
  ip link set lo up
  for dir in /etc/nginx/conf.d /etc/nginx/sites-enabled /var/log/nginx /var/lib/nginx /etc/caddy \
    /etc/ssl/private /run; do mount -t tmpfs none $dir; done
  echo 127.0.0.1 localhost fnd.example.com shop.example.com > /run/hosts
  mount --bind /run/hosts /etc/hosts
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=example \
    -addext subjectAltName=DNS:fnd.example.com,DNS:shop.example.com \
    -keyout /etc/ssl/private/example.key -out /etc/ssl/private/example.pem
  NODE_EXTRA_CA_CERTS=/etc/ssl/private/example.pem exec "$@"`

test('deploys, logs, streams and WebSockets pass the nginx and Caddy of the manual', async () => {
  const checks = [process.execPath, join(import.meta.dir, 'through-proxies.ts')]
  await using child = Bun.spawn(
    ['unshare', '--net', '--mount', 'sh', '-ec', setup, 'sh', ...checks],
    {
      env: {
        PATH: `${process.env.PATH}:/usr/sbin`,
        HOME: '/run',
        FND_BINARY: process.env.FND_BINARY,
      },
      stderr: 'pipe',
    },
  )
  const [output, errors] = await Promise.all([child.stdout.text(), child.stderr.text()])
  expect([output, await child.exited], errors).toEqual(['nginx passed\ncaddy passed\n', 0])
}, 300_000)
