/**
 * Measures what function logs cost: the rate of a function that prints one line for each call, with
 * and without logs on disk, and the memory and delay of a node that searches its logs.
 *
 * npm run bench -- logs [--rounds N] [--seconds S] [--megabytes M] [--other PATH] [--parts P,P]
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { printFigures, quantile } from './figures.ts'
import { BenchFnd, median, statusMb, table } from './fnd.ts'
import { requestTo } from './front.ts'
import { runLoad } from './load.ts'
import { fillLogs, usualLine } from './log-lines.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '1' },
    megabytes: { type: 'string', default: '1024' },
    other: { type: 'string' },
    parts: { type: 'string', default: 'rate,search' },
  },
})
const source = `export default { fetch() { console.log('${usualLine}'); return new Response('ok') } }`

async function measureRate(): Promise<void> {
  await using servers = new AsyncDisposableStack()
  const open = async (name: string, environment: Record<string, string>, program?: string) => {
    const fnd = servers.use(await BenchFnd.start(environment, program))
    const { invoke_url } = await fnd.deploy('prints', source, ['--memory', '512'])
    const target = { hostname: '127.0.0.1', port: fnd.port }
    return { name, target, request: requestTo(new URL(invoke_url).pathname), rates: [] as number[] }
  }
  const sides = [
    await open('logs on disk', {}),
    await open('logs in memory', { FND_LOG_DISK_BYTES: '0' }),
    await open('on disk, with access log', { FND_ACCESS_LOG: 'on' }),
    ...(values.other === undefined ? [] : [await open('other binary', {}, values.other)]),
  ]
  const durationMs = Number(values.seconds) * 1000
  for (let round = 0; round < Number(values.rounds); round += 1) {
    for (const { target, request, rates } of sides) {
      const result = await runLoad({ target, request, connections: 32, durationMs })
      if (result.errors > 0) throw new Error(`${result.errors} calls failed`)
      rates.push(result.perSecond)
    }
  }
  table([['', 'calls/s'], ...sides.map(({ name, rates }) => [name, median(rates)])])
  const onDisk = median(sides[0]?.rates ?? [])
  printFigures(
    sides
      .filter(({ name }) => !name.includes('disk'))
      .map(({ name, rates }) => ({
        name: `on disk ÷ ${name}`,
        value: onDisk / median(rates),
        unit: '',
        targetMin: 0.8,
      })),
  )
}

/** Times /healthz, which waits for the event loop as a heartbeat does, while `work` runs. */
async function observe(fnd: BenchFnd, name: string, work: () => Promise<number>) {
  // Resets the peak of the resident memory.
  writeFileSync(`/proc/${fnd.pid}/clear_refs`, '5')
  const [beforeMb, startMs] = [statusMb(fnd.pid, 'VmRSS'), performance.now()]
  const working = work()
  const delays: number[] = []
  while (Bun.peek.status(working) === 'pending') {
    const sentMs = performance.now()
    await (await fetch(`${fnd.url}/healthz`)).text()
    delays.push(performance.now() - sentMs)
    await Bun.sleep(5)
  }
  const seconds = (performance.now() - startMs) / 1000
  const extraMb = statusMb(fnd.pid, 'VmHWM') - beforeMb
  return [name, await working, seconds, extraMb, quantile(delays, 0.99), Math.max(...delays)]
}

async function countLines(fnd: BenchFnd, query: string): Promise<number> {
  const response = await fnd.api(`/fnd/v1/logs?${query}`)
  let lines = 0
  for await (const chunk of response.body ?? []) {
    for (let at = chunk.indexOf(125); at !== -1; at = chunk.indexOf(125, at + 1)) lines += 1
  }
  if (!response.ok || lines === 0) throw new Error(`${query} found nothing`)
  return lines
}

async function measureSearch(): Promise<void> {
  const bytes = Number(values.megabytes) * 2 ** 20
  await using fnd = await BenchFnd.start({ FND_LOG_DISK_BYTES: String(2 * bytes) })
  await fillLogs(join(fnd.dir, 'data/logs'), bytes)
  const rows = []
  const queries = [
    'grep=FAILED',
    'grep=failed&ignore_case=1',
    'lines=100000',
    'until=1430m&lines=all',
  ]
  for (const query of ['', ...queries]) {
    // A new process has no memory left over from the last search.
    await fnd.stop()
    fnd.spawn()
    await fnd.waitUntilHealthy()
    await Bun.sleep(300)
    const idle = () => Bun.sleep(500).then(() => 0)
    rows.push(await observe(fnd, query || 'idle', query ? () => countLines(fnd, query) : idle))
  }
  table([['query', 'lines', 'seconds', 'extra RSS MB', 'delay p99 ms', 'max'], ...rows])
  console.log('target: under 64 MB, and a delay far below the heartbeat interval')
}

if (values.parts.includes('rate')) await measureRate()
if (values.parts.includes('search')) await measureSearch()
