/**
 * Compares a Hono and an Express app on fnd with the same file on Node and on Bun behind nginx,
 * which uses keep-alive connections over a unix socket. The sides alternate in each round. The
 * result is the median of the rounds' ratios, because a shared host's speed varies between rounds.
 *
 * npm run bench -- apps [--rounds N] [--seconds S]
 */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { type Figure, printFigures } from './figures.ts'
import { BenchFnd, cpuUs, median, table } from './fnd.ts'
import { startBehindNginx } from './front.ts'
import { runLoad, type Target } from './load.ts'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '15' }, seconds: { type: 'string', default: '1' } },
})
const connections = 32
const path = '/users/7?fields=name'

/** The app, and how each runtime serves it at `socket`. */
const apps = {
  hono: {
    source: `import { Hono } from 'hono'
      export default new Hono().get('/users/:id', c => c.json({ id: c.req.param('id') }))`,
    node: `import { createAdaptorServer } from '@hono/node-server'
      createAdaptorServer(app).listen(socket)`,
    bun: 'Bun.serve({ unix: socket, fetch: app.fetch })',
  },
  express: {
    source: `import express from 'express'
      export default express().get('/users/:id', (req, res) => res.json({ id: req.params.id }))`,
    node: 'app.listen(socket)',
    bun: 'app.listen(socket)',
  },
}
type AppName = keyof typeof apps

await using fnd = await BenchFnd.start({ FND_PEER_LISTEN: '127.0.0.1:0' })
symlinkSync(join(import.meta.dir, '../node_modules'), join(fnd.dir, 'node_modules'))

async function behindNginx(app: AppName, runtime: 'node' | 'bun', stack: AsyncDisposableStack) {
  const cwd = join(fnd.dir, `${app}-${runtime}`)
  const start = "import app from './app.mjs'\nconst socket = process.argv[2]\n"
  mkdirSync(cwd)
  writeFileSync(join(cwd, 'app.mjs'), apps[app].source)
  writeFileSync(join(cwd, 'serve.mjs'), start + apps[app][runtime])
  const command = [runtime === 'bun' ? process.execPath : 'node', 'serve.mjs']
  const { nginx, pid } = await startBehindNginx(cwd, command, stack)
  const { target, pids } = nginx.side
  return { name: `nginx + ${runtime}`, target, path, front: pids(), app: async () => [pid] }
}

interface Side {
  readonly name: string
  readonly target: Target
  readonly path: string
  /** The processes of the proxy, and of the app. */
  readonly front: readonly number[]
  readonly app: () => Promise<readonly number[]>
}

const columns = ['calls/s', 'p50 ms', 'p99 ms', 'front CPU µs/call', 'app CPU µs/call']
const roundMs = Number(values.seconds) * 1000
const compilingMs = 3000
/** `runLoad` sends for this long before it starts counting. */
const warmUpMs = 500

async function measure(
  { name, target, path, front, app }: Side,
  durationMs: number,
): Promise<number[]> {
  const request = `GET ${path} HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\nUser-Agent: bench\r\n\r\n`
  const spentUs = async () =>
    [front, await app()].map(pids => pids.reduce((sum, pid) => sum + cpuUs(pid), 0))
  const before = await spentUs()
  const { perSecond, p50Ms, p99Ms, errors } = await runLoad({
    target,
    request,
    connections,
    durationMs,
  })
  if (errors > 0) throw new Error(`${name}: ${errors} calls failed`)
  const calls = (perSecond * (durationMs + warmUpMs)) / 1000
  const perCall = (await spentUs()).map((us, at) => (us - (before[at] ?? 0)) / calls)
  return [perSecond, p50Ms, p99Ms, ...perCall]
}

async function compare(app: AppName): Promise<Figure> {
  await using stack = new AsyncDisposableStack()
  const { fn_id } = await fnd.deploy(app, apps[app].source, ['--idle-timeout', '3600'])
  const own: Side = {
    name: 'fnd',
    target: { hostname: '127.0.0.1', port: fnd.port },
    path: `/t/bench/${app}${path}`,
    front: [fnd.pid],
    app: async () => (await fnd.describe(fn_id)).instances.map(({ pid }) => pid),
  }
  const sides = [own, await behindNginx(app, 'node', stack), await behindNginx(app, 'bun', stack)]
  const results = new Map(sides.map(side => [side, [] as number[][]]))
  for (const side of sides) await measure(side, compilingMs)
  for (let round = 0; round < Number(values.rounds); round += 1) {
    for (const [side, rounds] of results) rounds.push(await measure(side, roundMs))
  }
  const rows = [...results].map(
    ([{ name }, rounds]) =>
      [name, ...columns.map((_, at) => median(rounds.map(round => round[at] ?? 0)))] as const,
  )
  table([[`${app}, ${connections} connections`, ...columns], ...rows])
  const [ownRates = [], ...others] = [...results.values()].map(rounds =>
    rounds.map(([rate = 0]) => rate),
  )
  const ratios = ownRates.map((rate, at) => rate / Math.max(...others.map(rates => rates[at] ?? 0)))
  console.log(`rounds: ${ratios.map(ratio => ratio.toFixed(2)).join(' ')}\n`)
  const value = median(ratios)
  return { name: `${app}: fnd ÷ the faster baseline`, value, unit: 'ratio', targetMin: 0.7 }
}

printFigures([await compare('hono'), await compare('express')])
