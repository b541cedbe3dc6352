/**
 * Measures the cold start of a TypeScript function, from the request to the first response byte:
 * through fnd with and without spare runtimes, and with the bare runtime on the same bundle (no
 * fnd, no sandbox). The sides alternate in each round. Every trial needs a new instance, and runs
 * while nothing else is starting.
 *
 * npm run bench -- cold [--rounds N] [--pause MS]
 */

import { lstatSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { runtimeSource } from '../src/runtime/source.ts'
import type { RuntimeJob } from '../src/runtime/start.ts'
import {
  printFigures,
  quantile,
  requestText,
  type Timed,
  timedRequest,
  timesRow,
} from './figures.ts'
import { BenchFnd, binary, type Deployed, helloSource, median, table } from './fnd.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '25' },
    pause: { type: 'string', default: '600' },
  },
})
const rounds = Number(values.rounds)
/** Long enough for the old instance to stop and for two spares to start, 150 ms apart. */
const pauseMs = Number(values.pause)
const withoutSparesMax = 1.5
const withSparesMax = 0.4
const isLowerBetter = true

interface Side {
  readonly fnd: BenchFnd
  readonly cold: Deployed
  readonly hot: Deployed
  readonly firstByteMs: number[]
  /** The wait for an instance as fnd reports it. */
  readonly startMs: number[]
  /** The slowest hot call during a start, minus the slowest in an equal period before it. */
  readonly blockedMs: number[]
}

async function openSide(fnd: BenchFnd): Promise<Side> {
  const hot = await fnd.deploy('hot', helloSource)
  const cold = await fnd.deploy('cold', helloSource)
  return { fnd, cold, hot, firstByteMs: [], startMs: [], blockedMs: [] }
}

function call(fnd: BenchFnd, fn: Deployed): Promise<Timed> {
  const target = { hostname: '127.0.0.1', port: fnd.port }
  const request = requestText('POST', new URL(fn.invoke_url).pathname)
  return timedRequest(target, request, performance.now())
}

/** Stops the instances. In a release without rollouts, a change of the config does that. */
async function forceColdStart({ fnd, cold }: Side, version: string): Promise<void> {
  const headers = { 'content-type': 'application/json' }
  const send = (method: string, path: string, body: object) =>
    fnd.api(path, { method, headers, body: JSON.stringify(body) })
  let response = await send('POST', `/fnd/v1/fns/${cold.fn_id}/restart`, { stop_first: true })
  if (response.status === 404) {
    response = await send('PUT', `/v2/fns/${cold.fn_id}`, { config: { VERSION: version } })
  }
  if (!response.ok) throw new Error(`cannot update the function: ${await response.text()}`)
  await Bun.sleep(pauseMs)
}

async function trial(side: Side, version: string): Promise<void> {
  await forceColdStart(side, version)
  const { firstByteMs, text } = await call(side.fnd, side.cold)
  const startMs = Number(/start;dur=([\d.]+)/.exec(text)?.[1] ?? 0)
  if (startMs === 0) throw new Error('the function was not cold')
  side.firstByteMs.push(firstByteMs)
  side.startMs.push(startMs)
}

/** Makes hot calls in sequence until `isOver`, and returns the longest duration. */
async function longestHot(side: Side, isOver: () => boolean): Promise<number> {
  let longestMs = 0
  while (!isOver()) {
    longestMs = Math.max(longestMs, (await call(side.fnd, side.hot)).firstByteMs)
    await Bun.sleep(0)
  }
  return longestMs
}

async function blockedTrial(side: Side, version: string): Promise<void> {
  await forceColdStart(side, version)
  await call(side.fnd, side.hot)
  const windowMs = median(side.firstByteMs)
  const startedMs = performance.now()
  const quietMs = await longestHot(side, () => performance.now() - startedMs > windowMs)
  let isOver = false
  const starting = call(side.fnd, side.cold).then(() => {
    isOver = true
  })
  const longestMs = await longestHot(side, () => isOver)
  await starting
  side.blockedMs.push(Math.max(0, longestMs - quietMs))
}

/** Starts the runtime without fnd, as the process driver would at level `process`. */
async function bareTrial(dir: string, version: number, bundleDir: string): Promise<number> {
  const sockets = join(dir, `bare-${version}`)
  mkdirSync(sockets)
  const socket = join(sockets, 'lsnr.sock')
  const environment = { FN_FORMAT: 'http-stream', FN_LISTENER: `unix:${socket}` }
  const startedMs = performance.now()
  const child = Bun.spawn([binary, join(dir, 'worker.js')], {
    env: { ...environment, BUN_BE_BUN: '1', BUN_RUNTIME_TRANSPILER_CACHE_PATH: '0' },
    stdin: 'pipe',
    stdout: 'ignore',
    stderr: 'inherit',
  })
  const manifest = { kind: 'module', entry: 'hello.js' } as const
  const job: RuntimeJob = { env: environment, cwd: bundleDir, manifest }
  child.stdin.write(`${JSON.stringify(job)}\n`)
  await child.stdin.end()
  while (lstatSync(socket, { throwIfNoEntry: false }) === undefined) {
    if (child.exitCode !== null) throw new Error('the bare runtime exited before it listened')
    await Bun.sleep(1)
  }
  const { firstByteMs } = await timedRequest(
    { unix: socket },
    requestText('POST', '/call'),
    startedMs,
  )
  child.kill('SIGKILL')
  await child.exited
  return firstByteMs
}

await using withSpares = await BenchFnd.start()
await using without = await BenchFnd.start({ FND_SPARE_WORKERS: '0' })
const spared = await openSide(withSpares)
const direct = await openSide(without)
const bundleDir = join(without.dir, 'bundle')
mkdirSync(bundleDir)
const javascript = new Bun.Transpiler({ loader: 'ts' }).transformSync(helloSource)
writeFileSync(join(bundleDir, 'hello.js'), javascript)
writeFileSync(join(without.dir, 'worker.js'), await runtimeSource())

const bareMs: number[] = []
for (let round = 0; round < rounds; round += 1) {
  bareMs.push(await bareTrial(without.dir, round, bundleDir))
  await trial(direct, `cold-${round}`)
  await trial(spared, `cold-${round}`)
}
for (let round = 0; round < Math.ceil(rounds / 3); round += 1) {
  await blockedTrial(direct, `blocked-${round}`)
  await blockedTrial(spared, `blocked-${round}`)
}

console.log(`cold start of a TypeScript hello, request to first byte, ${rounds} rounds\n`)
table([
  ['', 'median ms', 'p99 ms', '× bare'],
  timesRow('bare runtime, exec to first byte', bareMs, bareMs),
  timesRow('fnd without spares', direct.firstByteMs, bareMs),
  timesRow('fnd with spares', spared.firstByteMs, bareMs),
  timesRow('  instance start, without spares', direct.startMs, bareMs),
  timesRow('  instance start, with spares', spared.startMs, bareMs),
  ['hot call delayed, without spares', median(direct.blockedMs), quantile(direct.blockedMs, 0.99)],
  ['hot call delayed, with spares', median(spared.blockedMs), quantile(spared.blockedMs, 0.99)],
])
console.log()
printFigures([
  {
    name: 'without spares, × bare',
    value: median(direct.firstByteMs) / median(bareMs),
    unit: '',
    targetMax: withoutSparesMax,
  },
  {
    name: 'with spares, × bare',
    value: median(spared.firstByteMs) / median(bareMs),
    unit: '',
    targetMax: withSparesMax,
  },
  // `bench:compare` uses these times. Each build embeds its own runtime, so the ratios of two
  // builds have different baselines.
  { name: 'time without spares', value: median(direct.firstByteMs), unit: 'ms', isLowerBetter },
  { name: 'time with spares', value: median(spared.firstByteMs), unit: 'ms', isLowerBetter },
])
