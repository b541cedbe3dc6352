/**
 * Measures what callers notice of rollouts: three nodes under load, with a web service that takes
 * 10 s to start, through changes that work and one that does not, and a rolling restart.
 *
 * npm run bench -- rollout [--start-seconds N] [-- deploy flags; default: --min-instances=1]
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { type Figure, printFigures } from './figures.ts'
import { binary } from './fnd.ts'
import { BenchCluster, type BenchMember } from './members.ts'

const { values, positionals } = parseArgs({
  options: { 'start-seconds': { type: 'string', default: '10' } },
  allowPositionals: true,
})
const callersPerNode = 4
const dir = mkdtempSync(join(tmpdir(), 'fnd-bench-rollout-'))
await using cluster = await BenchCluster.start(3)
const first = cluster.members[0] as BenchMember

function write(body: string): void {
  const startMs = Number(values['start-seconds']) * 1000
  writeFileSync(join(dir, 'Procfile'), 'web: node server.js\n')
  writeFileSync(join(dir, 'server.js'), `setTimeout(() => { ${body} }, ${startMs})\n`)
}

function serving(word: string): string {
  return `require('http').createServer((q, r) => r.end('${word}')).listen(process.env.PORT)`
}

function fnd(member: BenchMember, ...args: string[]): Promise<number> {
  const argv = [binary, ...args, '--url', member.url, '--token', first.token]
  return Bun.spawn(argv, { cwd: dir, stdout: 'ignore', stderr: 'ignore' }).exited
}

async function expectExit(code: number, ...args: string[]): Promise<void> {
  const got = await fnd(first, ...args)
  if (got !== code) throw new Error(`fnd ${args.join(' ')} exited with ${got}`)
}

function deploy(body: string, code = 0, ...flags: string[]): Promise<void> {
  write(body)
  return expectExit(code, 'deploy', '.', '--app=shop', '--name=web', '--runtime=embedded', ...flags)
}

const seen = { calls: 0, failures: 0, slowestMs: 0 }
/** The member that is being restarted, which a load balancer would leave out. */
let stopped: BenchMember | undefined
let isOver = false

async function call(member: BenchMember): Promise<void> {
  for (; !isOver; await Bun.sleep(10)) {
    if (member === stopped) continue
    const startedMs = performance.now()
    const isOk = await fetch(`${member.url}/t/shop/web/`).then(
      async response => (await response.text()) !== '' && response.ok,
      () => member === stopped,
    )
    seen.calls += 1
    if (!isOk) seen.failures += 1
    seen.slowestMs = Math.max(seen.slowestMs, performance.now() - startedMs)
  }
}

async function restartAll(): Promise<void> {
  for (const member of cluster.members) {
    stopped = member
    await member.stop()
    member.spawn()
    await member.waitUntilHealthy()
    stopped = undefined
    while ((await fnd(member, 'status')) !== 0) await Bun.sleep(200)
  }
}

await deploy(serving('one'), 0, ...(positionals.length > 0 ? positionals : ['--min-instances=1']))
const callers = cluster.members.flatMap(member =>
  Array.from({ length: callersPerNode }, () => call(member)),
)
const figures: Figure[] = []
for (const [name, change] of Object.entries({
  deploy: () => deploy(serving('two')),
  'config change': () => expectExit(0, 'config', 'set', 'shop', 'A=1'),
  rollback: () => expectExit(0, 'rollback', 'shop/web'),
  'broken deploy': () => deploy('process.exit(1)', 1, '--no-check'),
  'rolling restart': restartAll,
})) {
  Object.assign(seen, { calls: 0, failures: 0, slowestMs: 0 })
  await change()
  await Bun.sleep(1000)
  const { calls, failures, slowestMs } = seen
  figures.push(
    { name: `${name}: slowest call`, value: slowestMs, unit: 'ms', targetMax: 1000 },
    { name: `${name}: failed`, value: failures, unit: `of ${calls} calls`, targetMax: 0 },
  )
}
isOver = true
await Promise.all(callers)
rmSync(dir, { recursive: true })
printFigures(figures)
