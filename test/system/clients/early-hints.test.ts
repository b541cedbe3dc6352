/** Early hints behind a real nginx. */
import { expect, test } from 'bun:test'
import { fnd } from '../../e2e/public-port-setup.ts'
import { startNginx } from './nginx.ts'

test('early hints do not confuse nginx', async () => {
  const directives = 'proxy_http_version 1.1; include /etc/nginx/proxy_params;'
  await using nginx = await startNginx(fnd.port, directives)
  const response = await fetch('http://shop.example/t/e2e/hints', { unix: nginx.socket })
  expect([response.status, await response.text()]).toEqual([200, 'ok'])
})
