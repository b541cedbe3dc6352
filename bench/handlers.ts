/**
 * Measures the calls that `hot` leaves out: its functions with `--runtime node`, its Lambda handler
 * with default settings, and the echo of WebSocket messages. The sides take turns, and a figure is
 * the median of the rounds' ratios.
 *
 * npm run bench -- handlers [--rounds N] [--seconds S]
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { freePort } from '../test/launcher.ts'
import { until } from '../test/until.ts'
import { type Figure, printFigures } from './figures.ts'
import { BenchFnd, binary, median } from './fnd.ts'
import { startNginx } from './front.ts'
import { checkResponses, prepareLoad } from './hot/requests.ts'
import { forms, startBaseline } from './hot/sides.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '2' },
  },
})
const seconds = Number(values.seconds)
const clients = 32

type Rate = () => Promise<number>

/** The first round warms both sides up. */
async function ratioOf(own: Rate, plain: Rate): Promise<number> {
  const ratios: number[] = []
  for (let round = 0; round <= Number(values.rounds); round++)
    ratios.push((await own()) / (await plain()))
  return median(ratios.slice(1))
}

await using stack = new AsyncDisposableStack()
const fnd = stack.use(await BenchFnd.startAsDaemon())
const figures: Figure[] = []

const baseline = await startBaseline('node', fnd.dir, stack)
const send = prepareLoad(fnd.dir, 'POST')
const posts = (url: string) => async () => {
  const { calls, durationUs } = await send(url, clients, seconds)
  return calls / durationUs
}
for (const form of ['plain', 'fetch', 'lambda'] as const) {
  const isOnNode = form !== 'lambda'
  const source = readFileSync(join(import.meta.dir, `hot/fixtures/${form}.mjs`), 'utf8')
  const { url } = await fnd.deploy(form, source, isOnNode ? ['--runtime', 'node'] : [])
  await checkResponses(form, url)
  figures.push({
    name: `${forms[form]} ${isOnNode ? 'on Node' : 'with default settings'}`,
    value: await ratioOf(posts(url), posts(baseline.url)),
    unit: '× nginx + Node',
    ...(isOnNode && { targetMin: 0.45 }),
  })
  await Bun.$`${binary} stop bench/${form}`.env(fnd.environment).quiet()
}

const echoDir = join(fnd.dir, 'echo')
await Bun.write(
  join(echoDir, 'server.js'),
  `Bun.serve({
    port: process.env.PORT,
    fetch: (request, server) => (server.upgrade(request) ? undefined : new Response('ok')),
    websocket: { message: (socket, data) => void socket.send(data) },
  })`,
)
const echoFlags = ['--app', 'bench', '--name', 'echo', '--start', 'bun server.js']
await Bun.$`${binary} deploy ${echoDir} ${echoFlags}`.env(fnd.environment).quiet()
// Both proxies reach the service over TCP.
const echoEnv = { PORT: String(await freePort()) }
const echoAddress = `127.0.0.1:${echoEnv.PORT}`
stack.use(Bun.spawn([process.execPath, 'server.js'], { cwd: echoDir, env: echoEnv }))
await until(() => fetch(`http://${echoAddress}/`).catch(() => undefined), 'it listens')
const nginx = stack.use(await startNginx(echoDir, echoAddress, '', true))

const echoes = (url: string) => async () => {
  const message = 'x'.repeat(100)
  let count = 0
  const sockets = Array.from({ length: clients }, () => {
    const socket = new WebSocket(url)
    socket.onopen = () => socket.send(message)
    socket.onmessage = () => {
      count += 1
      socket.send(message)
    }
    return socket
  })
  await Bun.sleep(seconds * 1000)
  for (const socket of sockets) socket.close()
  if (count === 0) throw new Error(`${url} echoes nothing`)
  return count
}
figures.push({
  name: 'WebSocket echo of 100 bytes',
  value: await ratioOf(
    echoes(`ws://127.0.0.1:${fnd.port}/t/bench/echo/`),
    echoes(`ws://127.0.0.1:${nginx.port}/`),
  ),
  unit: '× nginx + Bun',
  targetMin: 0.75,
})
printFigures(figures)
