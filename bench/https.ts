/**
 * Measures the path of browsers: HTTPS with HTTP/1.1 and HTTP/2, through fnd, nginx and Caddy. Each
 * is in front of the same web service, and serves the same static file. The sides alternate, and a
 * ratio is the median of the rounds' ratios.
 *
 * npm run bench -- https [--rounds N] [--seconds S] [--parts LIST]
 *
 * The parts are hello, page, file, static, distant and forwarded.
 */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { freePort } from '../test/launcher.ts'
import { makeCerts } from '../test/system/docker/certs.ts'
import { until } from '../test/until.ts'
import { startDelayProxy } from './delay.ts'
import { type Figure, printFigures } from './figures.ts'
import { BenchFnd, binary, cpuUs, median, table } from './fnd.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '7' },
    seconds: { type: 'string', default: '1' },
    parts: { type: 'string', default: 'hello,page,file,static,distant,forwarded' },
  },
})

const [http1, http2] = ['--h1 -c 32', '-c 8 -m 8']
/** The part, the name, the flags of h2load, and the least ratio to nginx. */
const loads = [
  ['hello', 'HTTP/1.1, 5 bytes', http1, 0.8],
  ['hello', 'HTTP/2, 5 bytes', http2, 0.55],
  ['page', 'HTTP/1.1, 32 kB', http1, 0.85],
  ['page', 'HTTP/2, 32 kB', http2, 0.7],
  ['file', 'HTTP/1.1, 1 MB', '--h1 -c 8', 1],
  ['file', 'HTTP/2, 1 MB', '-c 4 -m 2', 1],
  ['static', 'HTTP/1.1, static 32 kB', http1, 0.7],
  ['static', 'HTTP/2, static 32 kB', http2, 0.7],
] as const

const roundTripMs = 50
const largeBytes = 32e6
/** Single transfers at a distance: the name, the path, the flags of h2load, and the least ratio. */
const transfers = [
  ['HTTP/2, upload', 'web/upload', '-d site/large.bin', 0.8],
  ['HTTP/1.1, upload', 'web/upload', '--h1 -d site/large.bin', undefined],
  ['HTTP/2, download from the service', 'web/large', '', undefined],
  ['HTTP/2, static download', 'site/large.bin', '', undefined],
] as const
/** The same through a second node, which does not run the service. */
const forwardedTransfers = [
  ['HTTP/2, forwarded upload', 'web/upload', '-d site/large.bin', undefined],
  ['HTTP/2, forwarded download', 'web/large', '', undefined],
] as const

const ports = {
  fnd: await freePort(),
  peer: await freePort(),
  front: await freePort(),
  nginx: await freePort(),
  caddy: await freePort(),
  app: await freePort(),
}
await using fnd = new BenchFnd(ports.fnd, {
  FND_URL: `https://127.0.0.1:${ports.fnd}`,
  FND_PEER_LISTEN: `127.0.0.1:${ports.peer}`,
  FND_TLS_CERT_FILE: 'server-cert.pem',
  FND_TLS_KEY_FILE: 'server-key.pem',
  NODE_EXTRA_CA_CERTS: 'ca.pem',
})
const { dir } = fnd
const files = {
  'site/index.html': '',
  'site/page.txt': randomBytes(16_000).toString('hex'),
  'site/large.bin': randomBytes(largeBytes),
  'web/package.json': '{ "scripts": { "start": "bun server.js" } }',
  'web/server.js': `const bodies = { hello: 'hello', page: 'x'.repeat(32e3), file: 'x'.repeat(1e6) }
    bodies.large = Buffer.alloc(${largeBytes})
    const store = body => body.pipeTo(new WritableStream()).then(() => new Response('stored'))
    const fetch = request => request.method === 'POST'
      ? store(request.body)
      : new Response(bodies[request.url.slice(request.url.lastIndexOf('/') + 1)])
    Bun.serve({ hostname: '127.0.0.1', port: process.env.PORT, fetch })`,
  'nginx.conf': `user root; daemon off; worker_processes auto; pid ${dir}/nginx.pid;
    error_log stderr crit; events {}
    http {
      access_log off; keepalive_requests 1000000000; open_file_cache max=10; client_max_body_size 0;
      client_body_temp_path ${dir}/nginx-body; proxy_temp_path ${dir}/nginx-proxy;
      upstream app { server 127.0.0.1:${ports.app}; keepalive 256; keepalive_requests 1000000000; }
      server {
        listen 127.0.0.1:${ports.nginx} ssl http2 reuseport; ssl_protocols TLSv1.3;
        ssl_certificate server-cert.pem; ssl_certificate_key server-key.pem;
        location /t/bench/site/ { alias ${dir}/site/; }
        location / {
          proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection "";
          proxy_buffers 16 64k; proxy_buffer_size 64k;
        }
      }
    }`,
  Caddyfile: `{
      admin off
      auto_https off
    }
    :${ports.caddy} {
      bind 127.0.0.1
      tls server-cert.pem server-key.pem
      handle_path /t/bench/site/* {
        root * site
        file_server
      }
      reverse_proxy 127.0.0.1:${ports.app} {
        transport http {
          keepalive_idle_conns_per_host 256
        }
      }
    }`,
}
for (const [name, text] of Object.entries(files)) await Bun.write(join(dir, name), text)
makeCerts(dir, ['127.0.0.1'])

function start(...command: string[]): Bun.Subprocess {
  const env = { PATH: Bun.env.PATH, HOME: dir, PORT: String(ports.app) }
  return Bun.spawn(command, { cwd: dir, env, stdout: 'ignore', stderr: 'ignore' })
}

fnd.spawn()
await using _app = start(process.execPath, 'web/server.js')
await using nginx = start('nginx', '-c', join(dir, 'nginx.conf'))
await using caddy = start('caddy', 'run', '--config', 'Caddyfile')
for (const name of ['fnd', 'nginx', 'caddy'] as const) {
  await until(() => isReady(ports[name]), `${name} listens`)
}
for (const name of ['web', 'site']) await command('deploy', name, '--app', 'bench')

function get(port: number, path: string): Promise<Response> {
  return fetch(`https://127.0.0.1:${port}${path}`, { tls: { rejectUnauthorized: false } })
}

async function isReady(port: number): Promise<boolean> {
  return (await get(port, '/readyz').catch(() => undefined))?.ok === true
}

async function command(...words: string[]): Promise<void> {
  const { code, stderr } = await fnd.runBeside([binary, ...words])
  if (code !== 0) throw new Error(`fnd ${words.join(' ')} failed: ${stderr}`)
}

interface Side {
  readonly port: number
  readonly pids: readonly number[]
}

const workers = await Bun.$`pgrep -P ${nginx.pid}`.text()
const sides: readonly [Side, Side, Side] = [
  { port: ports.fnd, pids: [fnd.pid] },
  { port: ports.nginx, pids: workers.trim().split('\n').map(Number) },
  { port: ports.caddy, pids: [caddy.pid] },
]

async function measure({ port, pids }: Side, part: string, flags: string, seconds: number) {
  const path = part === 'static' ? 'site/page.txt' : `web/${part}`
  const url = `https://127.0.0.1:${port}/t/bench/${path}`
  const spentUs = () => pids.reduce((sum, pid) => sum + cpuUs(pid), 0)
  const beforeUs = spentUs()
  const report = await Bun.$`h2load -D ${seconds} ${flags.split(' ')} ${url}`.text()
  const count = Number(/ 0 failed.*\nstatus codes: (\d+) 2xx, 0 3xx/.exec(report)?.[1])
  if (!(count > 0)) throw new Error(`requests for ${url} failed:\n${report}`)
  return { rate: count / seconds, cpuUs: (spentUs() - beforeUs) / count }
}

function mediansOf(rounds: readonly number[][]): number[] {
  return (rounds[0] ?? []).map((_, at) => median(rounds.map(round => round[at] ?? 0)))
}

const compilingS = 3
const rows: (string | number)[][] = []
const figures: Figure[] = []
for (const [part, name, flags, targetMin] of loads) {
  if (!values.parts.split(',').includes(part)) continue
  await measure(sides[0], part, flags, compilingS)
  const run = (side: Side) => measure(side, part, flags, Number(values.seconds))
  const rounds: number[][] = []
  while (rounds.length < Number(values.rounds)) {
    const [own, first, second] = [await run(sides[0]), await run(sides[1]), await run(sides[2])]
    rounds.push([own.rate / first.rate, own.rate / second.rate, own.rate, own.cpuUs, first.cpuUs])
  }
  const medians = mediansOf(rounds)
  rows.push([name, ...medians])
  figures.push({ name, value: medians[0] ?? 0, unit: '× nginx', targetMin })
}
if (rows.length > 0) {
  table([['', '÷ nginx', '÷ Caddy', 'requests/s', 'CPU µs: fnd', 'nginx'], ...rows])
}

/** Returns MB/s, including the handshake. The client has Chromium's windows, rounded up. */
async function transfer(port: number, path: string, flags: string): Promise<number> {
  await using proxy = await startDelayProxy(port, roundTripMs)
  const url = `https://127.0.0.1:${proxy.port}/t/bench/${path}`
  const words = `-n 1 -w 23 -W 24 ${flags}`.trim().split(' ')
  const startedMs = performance.now()
  const report = await Bun.$`h2load ${words} ${url}`.cwd(dir).text()
  if (!report.includes(' 1 succeeded')) throw new Error(`the request for ${url} failed:\n${report}`)
  return largeBytes / 1000 / (performance.now() - startedMs)
}

type Transfer = readonly [name: string, path: string, flags: string, targetMin: number | undefined]

async function compareTransfers(port: number, list: readonly Transfer[]): Promise<void> {
  const distantRows: (string | number)[][] = []
  for (const [name, path, flags, targetMin] of list) {
    await transfer(port, path, flags)
    const rounds: number[][] = []
    while (rounds.length < Number(values.rounds)) {
      const own = await transfer(port, path, flags)
      const other = await transfer(ports.nginx, path, flags)
      rounds.push([own / other, own, other])
    }
    const medians = mediansOf(rounds)
    distantRows.push([name, ...medians])
    const figure = { name: `${name} at ${roundTripMs} ms`, value: medians[0] ?? 0, unit: '× nginx' }
    figures.push(targetMin === undefined ? figure : { ...figure, targetMin })
  }
  table([[`round trip of ${roundTripMs} ms`, '÷ nginx', 'MB/s: fnd', 'nginx'], ...distantRows])
}

/** The second node is drained, so that it forwards every call. */
async function compareForwarded(): Promise<void> {
  await using front = new BenchFnd(ports.front, {
    FND_NAME: 'front',
    FND_PEER_LISTEN: `127.0.0.1:${await freePort()}`,
    FND_TLS_CERT_FILE: join(dir, 'server-cert.pem'),
    FND_TLS_KEY_FILE: join(dir, 'server-key.pem'),
  })
  front.spawn(ports.peer)
  await until(() => isReady(ports.front), 'the second node has joined')
  await command('nodes', 'drain', 'front')
  await until(async () => !(await isReady(ports.front)), 'the second node is drained')
  await compareTransfers(ports.front, forwardedTransfers)
  const metrics = await (await get(ports.front, '/metrics')).text()
  if (/^fnd_lb_calls_total\{where="here".* [1-9]/m.test(metrics)) {
    throw new Error('not all calls were forwarded')
  }
}

if (values.parts.split(',').includes('distant')) await compareTransfers(ports.fnd, transfers)
if (values.parts.split(',').includes('forwarded')) await compareForwarded()
printFigures(figures)
