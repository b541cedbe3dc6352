/** The real nginx, on a Unix socket, as a reverse proxy for a port on loopback. */

import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { until } from '../../until.ts'

export interface Nginx extends AsyncDisposable {
  /** For the `unix` option of `fetch`. */
  readonly socket: string
}

/** nginx connects from this address. A client states its own in `X-Test-Client`. */
export const proxyAddress = '127.0.0.9'

export async function startNginx(port: number, directives: string): Promise<Nginx> {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-nginx-'))
  const socket = join(dir, 'http.sock')
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
  const config = `daemon off; master_process off; pid ${dir}/pid; events {}
    http {
      access_log off;
      ${temporary.map(name => `${name}_temp_path ${dir}/${name};`).join(' ')}
      server {
        listen unix:${socket};
        set_real_ip_from unix:;
        real_ip_header X-Test-Client;
        location / {
          proxy_pass http://127.0.0.1:${port};
          proxy_bind ${proxyAddress};
          ${directives}
        }
      }
    }`
  writeFileSync(join(dir, 'nginx.conf'), config)
  const child = Bun.spawn(['/usr/sbin/nginx', '-e', 'stderr', '-c', join(dir, 'nginx.conf')])
  await until(() => existsSync(socket), 'nginx listens')
  return {
    socket,
    async [Symbol.asyncDispose]() {
      child.kill()
      await child.exited
      rmSync(dir, { recursive: true, force: true })
    },
  }
}
