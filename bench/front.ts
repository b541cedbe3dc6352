/** Starts nginx as the baseline of a benchmark, and compares other proxies with it. */

import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { freePort } from '../test/launcher.ts'
import { cpuUs, median, table } from './fnd.ts'
import { type LoadResult, runLoad, type Target } from './load.ts'

export interface Side {
  readonly name: string
  readonly target: Target
  readonly request: string
  /** The processes whose CPU time counts for this side, excluding the function. */
  readonly pids: () => number[]
}

export interface RoundOptions {
  readonly rounds: number
  readonly durationMs: number
}

export const requestTo = (where: string): string =>
  `POST ${where} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n`

export interface Nginx extends AsyncDisposable {
  readonly port: number
  readonly side: Side
}

/**
 * Starts nginx as a proxy to `servers`: `unix:` and a server's socket, or a node's host and port.
 * Several share the requests by `least_conn`. Its files are in `dir`. `path` replaces the first `/`
 * of each request's path.
 */
export async function startNginx(
  dir: string,
  servers: string | readonly string[],
  path = '',
  isForWebSockets = false,
): Promise<Nginx> {
  const connection = isForWebSockets ? 'upgrade; proxy_set_header Upgrade websocket' : '""'
  const upstream =
    typeof servers === 'string'
      ? `server ${servers};`
      : `least_conn; ${servers.map(one => `server ${one};`).join(' ')}`
  const nginxPort = await freePort()
  const nginxConf = join(dir, 'nginx.conf')
  writeFileSync(
    nginxConf,
    `user root; worker_processes 1; daemon off; error_log stderr crit;
  pid ${dir}/nginx.pid;
  events { worker_connections 8192; }
  http {
    access_log off; keepalive_requests 1000000000; client_max_body_size 0;
    client_body_temp_path ${dir}/nginx-body; proxy_temp_path ${dir}/nginx-proxy;
    upstream hello { ${upstream} keepalive 1024; keepalive_requests 1000000000; }
    server {
      listen 127.0.0.1:${nginxPort} backlog=4096;
      location / {
        proxy_pass http://hello${path}; proxy_http_version 1.1;
        proxy_set_header Connection ${connection};
      }
    }
  }
  `,
  )
  const nginx = Bun.spawn(['nginx', '-c', nginxConf], { stdout: 'inherit', stderr: 'inherit' })
  const nginxWorker = await childOf(nginx.pid)
  await Bun.sleep(300)
  return {
    port: nginxPort,
    side: {
      name: 'nginx',
      target: { hostname: '127.0.0.1', port: nginxPort },
      request: requestTo('/'),
      pids: () => [nginx.pid, nginxWorker],
    },
    async [Symbol.asyncDispose]() {
      nginx.kill()
      await nginx.exited
    },
  }
}

/**
 * Starts a server in `dir`, and nginx in front of it. The server must listen on the unix socket
 * that it gets as its last argument. `stack` stops both.
 */
export async function startBehindNginx(
  dir: string,
  command: readonly string[],
  stack: AsyncDisposableStack,
): Promise<{ readonly nginx: Nginx; readonly pid: number }> {
  const socket = join(dir, 'http.sock')
  const env = { ...Bun.env, NODE_ENV: 'production' }
  const server = stack.use(Bun.spawn([...command, socket], { cwd: dir, env }))
  while (!existsSync(socket)) {
    if (server.exitCode !== null) throw new Error(`${command.join(' ')} does not start in ${dir}`)
    await Bun.sleep(20)
  }
  return { nginx: stack.use(await startNginx(dir, `unix:${socket}`)), pid: server.pid }
}

interface Row extends LoadResult {
  readonly cpuUsPerCall: number
}

async function measure(side: Side, durationMs: number, connections: number) {
  const before = side.pids().reduce((sum, pid) => sum + cpuUs(pid), 0)
  const { target, request } = side
  const result = await runLoad({ target, request, connections, durationMs })
  const spentUs = side.pids().reduce((sum, pid) => sum + cpuUs(pid), 0) - before
  return { ...result, cpuUsPerCall: spentUs / (result.perSecond * ((durationMs + 500) / 1000)) }
}

/** The first side's figures divided by nginx's. */
export interface Ratios {
  readonly perSecond: number
  readonly p99: number
}

/** Measures and prints the first side against the others, which must include nginx. */
export async function compare(
  sides: readonly [Side, ...Side[]],
  { rounds, durationMs }: RoundOptions,
  connections: number,
): Promise<Ratios> {
  const subject = sides[0].name
  const results = new Map<string, Row[]>(sides.map(side => [side.name, []]))
  for (let round = 0; round < rounds; round += 1) {
    for (const side of sides) {
      results.get(side.name)?.push(await measure(side, durationMs, connections))
    }
  }
  const of = (name: string, pick: (row: Row) => number): number =>
    median((results.get(name) ?? []).map(pick))
  const over = (pick: (row: Row) => number): number => of(subject, pick) / of('nginx', pick)
  console.log(`\nclosed loop, ${connections} connections`)
  table([
    ['', 'calls/s', 'p50 ms', 'p99 ms', 'front CPU µs/call', 'errors'],
    ...sides.map(({ name }) => [
      name,
      of(name, row => row.perSecond),
      of(name, row => row.p50Ms),
      of(name, row => row.p99Ms),
      name === 'direct' ? '-' : of(name, row => row.cpuUsPerCall),
      of(name, row => row.errors),
    ]),
    [
      `${subject}/nginx`,
      over(row => row.perSecond),
      over(row => row.p50Ms),
      over(row => row.p99Ms),
      over(row => row.cpuUsPerCall),
      '',
    ],
  ])
  return { perSecond: over(row => row.perSecond), p99: over(row => row.p99Ms) }
}

async function childOf(pid: number): Promise<number> {
  for (let attempt = 0; attempt < 200; attempt += 1) {
    const { stdout } = Bun.spawnSync(['pgrep', '-P', String(pid)])
    const child = Number(stdout.toString().split('\n')[0])
    if (child > 0) return child
    await Bun.sleep(20)
  }
  throw new Error(`process ${pid} started no child`)
}
