/** Queued calls for web services with default settings: real gunicorn, and an event loop. */

import { join } from 'node:path'
import type { Figure } from '../figures.ts'
import { BenchFnd, binary, type Deployed, median, table } from '../fnd.ts'
import { roomyQueue } from './fnd.ts'

const gunicornFiles = {
  Procfile: 'web: gunicorn tasks:app --threads 8\n',
  'tasks.py': `import time
begun, ended = [], []
def app(environ, respond):
    if environ['REQUEST_METHOD'] == 'POST':
        begun.append(1)
        time.sleep(5)
        ended.append(1)
    respond('200 OK', [])
    return [f'[{len(begun)}, {len(ended)}]'.encode()]
`,
}

const waitingFiles = (taskMs: number): Record<string, string> => ({
  Procfile: 'web: node server.js\n',
  'server.js': `const counts = [0, 0]
require('http').createServer((request, response) => {
  if (request.method === 'GET') return response.end(JSON.stringify(counts))
  counts[0]++
  setTimeout(() => response.end(String(counts[1]++)), ${taskMs})
}).listen(process.env.PORT)`,
})

async function startService(files: Record<string, string>, flags: string[]) {
  const fnd = await BenchFnd.start(roomyQueue)
  const dir = join(fnd.dir, 'web')
  for (const [name, text] of Object.entries(files)) await Bun.write(join(dir, name), text)
  const deploy = Bun.$`${binary} deploy ${dir} --app bench --json ${flags}`.env(fnd.environment)
  const { invoke_url: invokeUrl } = (await deploy.json()) as Deployed
  const url = `${fnd.url}/t/bench/web/`
  return {
    /** Returns the addresses of the calls. */
    async enqueue(count: number): Promise<string[]> {
      const calls: string[] = []
      const init = { method: 'POST', headers: { 'fn-invoke-type': 'detached' } }
      while (calls.length < count)
        calls.push((await fetch(url, init)).headers.get('location') ?? '')
      return calls
    },
    async fill(count: number): Promise<void> {
      const init = { method: 'POST', body: '{"body":""}\n'.repeat(500) }
      for (let sent = 0; sent < count; sent += 500) {
        const response = await fetch(`${invokeUrl}/batch`, init)
        if (!response.ok) throw new Error(await response.text())
      }
    },
    /** Returns how many tasks have begun and ended, or undefined if the visit fails. */
    async visit(): Promise<[number, number] | undefined> {
      const response = await fetch(url)
      return response.ok ? ((await response.json()) as [number, number]) : undefined
    },
    [Symbol.asyncDispose]: () => fnd[Symbol.asyncDispose](),
  }
}

async function runGunicorn(flags: string[]) {
  const count = 100
  await using service = await startService(gunicornFiles, flags)
  const fromMs = performance.now()
  const visits: Promise<number>[] = []
  const timer = setInterval(() => {
    const sentMs = performance.now()
    visits.push(service.visit().then(seen => (seen ? performance.now() - sentMs : Infinity)))
  }, 500)
  let lost = 0
  for (const call of await service.enqueue(count)) {
    const { attempts } = (await (await fetch(`${call}?wait=150`)).json()) as {
      attempts: { status: number }[]
    }
    if (attempts.length === 0) throw new Error('a task has not run')
    lost += attempts.filter(({ status }) => status !== 200).length
  }
  const seconds = (performance.now() - fromMs) / 1000
  clearInterval(timer)
  const times = await Promise.all(visits)
  const repeated = ((await service.visit())?.[0] ?? Number.NaN) - count
  return { seconds, lost, repeated, times, failed: times.filter(ms => ms === Infinity).length }
}

async function waitingRate(taskMs: number, flags: string[]): Promise<number> {
  const all = ['--runtime', 'node', '--max-waiting', '1000000', ...flags]
  await using service = await startService(waitingFiles(taskMs), all)
  const endedAfter = async (ms: number) =>
    (await Bun.sleep(ms).then(service.visit))?.[1] ?? Number.NaN
  const [before, after] = await Promise.all([
    endedAfter(30_000),
    endedAfter(60_000),
    // This is enough for 70 s with 100 tasks at once.
    service.fill((100 * 70_000) / taskMs),
  ])
  return (after - before) / 30
}

async function compareWaiting(taskMs: number): Promise<Figure> {
  const [own, fixed] = await Promise.all([
    waitingRate(taskMs, []),
    waitingRate(taskMs, ['--max-running', '100']),
  ])
  const name = `Node: tasks of ${taskMs / 1000} s, after 30 s`
  return { name, value: own / fixed, unit: '× --max-running 100', targetMin: 0.8 }
}

/** The tasks only wait, so the sides of a comparison run at the same time. */
export async function services(): Promise<Figure[]> {
  // With 16, a task waits for each thread, so no fixed limit is faster.
  const [own, fixed] = await Promise.all([runGunicorn([]), runGunicorn(['--max-running', '16'])])
  table([
    ['gunicorn, 100 tasks of 5 s', 'seconds', 'median visit ms', 'longest visit ms'],
    ['default', own.seconds, median(own.times), Math.max(...own.times)],
    ['--max-running 16', fixed.seconds, median(fixed.times), Math.max(...fixed.times)],
  ])
  return [
    {
      name: 'gunicorn: tasks/s',
      value: fixed.seconds / own.seconds,
      unit: '× best fixed limit',
      targetMin: 0.7,
    },
    { name: 'gunicorn: lost attempts', value: own.lost, unit: '', targetMax: 0 },
    { name: 'gunicorn: second runs', value: own.repeated, unit: '', targetMax: 0 },
    { name: 'gunicorn: failed visits', value: own.failed, unit: '', targetMax: 0 },
    await compareWaiting(2000),
    await compareWaiting(100),
  ]
}
