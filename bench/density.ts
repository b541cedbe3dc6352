/** Counts the small web apps that stay up within a real memory limit, with and without fnd. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { freePort } from '../test/launcher.ts'
import { MemoryLimit } from '../test/memory-limit.ts'
import { printFigures } from './figures.ts'
import { BenchFnd, binary } from './fnd.ts'

const { values } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '2048' },
    seconds: { type: 'string', default: '15' },
  },
})
const limitMb = Number(values.megabytes)
const startMsMax = 10_000

const source = `const id = 'instance ' + Math.random()
const held = Buffer.alloc(30e6, 1)
require('http')
  .createServer((request, response) => response.end(id + held[0]))
  .listen(process.env.PORT, '127.0.0.1')
`

/** Returns the id of the process that responds. */
async function visit(url: string): Promise<string | undefined> {
  const text = await fetch(url, { signal: AbortSignal.timeout(startMsMax) })
    .then(response => response.text())
    .catch(() => '')
  return text.startsWith('instance') ? text : undefined
}

async function firstVisit(url: string): Promise<string | undefined> {
  const untilMs = performance.now() + startMsMax
  while (performance.now() < untilMs) {
    const id = await visit(url)
    if (id !== undefined) return id
    await Bun.sleep(50)
  }
  return undefined
}

/**
 * Adds apps until one does not start or another is lost, and then visits all for a while. Counts
 * those that still have their first process. `start` returns the URL of a new app.
 */
async function countApps(start: (index: number) => Promise<string>): Promise<number> {
  const ids = new Map<string, string>()
  const countUp = async () => {
    const areUp = await Promise.all(Array.from(ids, async ([url, id]) => (await visit(url)) === id))
    return areUp.filter(Boolean).length
  }
  while ((await countUp()) === ids.size) {
    const url = await start(ids.size)
    const id = await firstVisit(url)
    if (id === undefined) break
    ids.set(url, id)
  }
  for (let second = 0; second < Number(values.seconds); second++) {
    await Promise.all([countUp(), Bun.sleep(1000)])
  }
  return countUp()
}

async function withFnd(dir: string): Promise<number> {
  await using limit = new MemoryLimit(limitMb)
  await using fnd = await BenchFnd.start({}, limit.wrap(binary))
  return await countApps(async index => {
    await fnd.runBeside([
      binary,
      'deploy',
      dir,
      '--app',
      `app${index}`,
      '--name',
      'web',
      '--runtime=embedded',
    ])
    return `${fnd.url}/t/app${index}/web/`
  })
}

/** A shell starts the same code on the same runtime, for each port that it reads. */
async function withoutFnd(dir: string): Promise<number> {
  await using limit = new MemoryLimit(limitMb)
  const script = `while read port; do PORT=$port BUN_BE_BUN=1 "$0" server.js & pids="$pids $!"; done
kill $pids; wait`
  const shell = Bun.spawn([limit.wrap('/bin/sh'), '-c', script, binary], {
    cwd: dir,
    stdin: 'pipe',
    stderr: 'ignore',
  })
  const count = await countApps(async () => {
    const port = await freePort()
    await shell.stdin.write(`${port}\n`)
    await shell.stdin.flush()
    return `http://127.0.0.1:${port}/`
  })
  await shell.stdin.end()
  await shell.exited
  return count
}

const dir = mkdtempSync(join(tmpdir(), 'fnd-density-'))
writeFileSync(join(dir, 'package.json'), '{"scripts":{"start":"node server.js"}}')
writeFileSync(join(dir, 'server.js'), source)
const own = await withFnd(dir)
const bare = await withoutFnd(dir)
rmSync(dir, { recursive: true })
printFigures([
  { name: `with fnd in ${limitMb} MiB`, value: own, unit: 'apps', targetMin: 25 },
  { name: 'without fnd', value: bare, unit: 'apps' },
  { name: 'with ÷ without', value: own / bare, unit: '', targetMin: 0.9 },
])
