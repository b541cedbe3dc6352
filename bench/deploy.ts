/**
 * Measures the deploy of a large web service: the first one against tar, a one-line change against
 * rsync, and the start of an instance against the same command run directly.
 *
 * npm run bench -- deploy [--rounds N] [--files N] [--megabytes N] [--parts deploy,start]
 */

import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { freePort } from '../test/launcher.ts'
import { generateProject } from './deploy-project.ts'
import { type Figure, printFigures } from './figures.ts'
import { BenchFnd, binary, type Deployed, median, table } from './fnd.ts'
import { uploadedBytes } from './uploaded.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    files: { type: 'string', default: '30000' },
    megabytes: { type: 'string', default: '300' },
    parts: { type: 'string', default: 'deploy,start' },
  },
})
const withoutStart = ['--no-check', '--no-wait', '--no-always-on']
const rounds = Number(values.rounds)
const dir = mkdtempSync(join(tmpdir(), 'fnd-bench-deploy-'))
const project = join(dir, 'project')
const samples = new Map<string, number[]>()

function record(name: string, value: number): void {
  samples.set(name, [...(samples.get(name) ?? []), value])
}

const result = (name: string) => median(samples.get(name) ?? [])

async function run(command: string[], env: Record<string, string> = {}): Promise<string> {
  const child = Bun.spawn(command, { cwd: dir, env: { ...Bun.env, ...env }, stderr: 'pipe' })
  const [out, errors] = await Promise.all([child.stdout.text(), child.stderr.text()])
  if ((await child.exited) !== 0) throw new Error(`${command.join(' ')} failed: ${errors}`)
  return out
}

async function time(name: string, work: () => Promise<unknown>): Promise<void> {
  await run(['sync', '--file-system', dir])
  const startedMs = performance.now()
  await work()
  record(name, performance.now() - startedMs)
}

async function deploy(fnd: BenchFnd, url: string, ...flags: string[]): Promise<Deployed> {
  const env = { FND_URL: url, FND_TOKEN: fnd.token, XDG_STATE_HOME: join(fnd.dir, 'state') }
  return JSON.parse(await run([binary, 'deploy', project, '--json', ...flags], env))
}

/** Blocks on disk, and 256 bytes for each inode. Hard links count once. */
async function diskBytes(path: string): Promise<number> {
  const du = async (flag: string) => Number.parseInt(await run(['du', '-s', flag, path]), 10)
  return (await du('--block-size=1')) + 256 * (await du('--inodes'))
}

function changeOneLine(): void {
  appendFileSync(join(project, 'server.js'), `// ${crypto.randomUUID()}\n`)
}

async function deployRound(): Promise<void> {
  await using fnd = await BenchFnd.start()
  const copy = join(dir, 'copy')
  const tar = 'tar cf a.tar -C project . && cp a.tar b.tar && tar xf b.tar -C copy && sync -f copy'
  mkdirSync(copy)
  await time('tar, copy, untar and flush', () => run(['sh', '-c', tar]))
  await time('first deploy', () => deploy(fnd, fnd.url, ...withoutStart))
  const before = await diskBytes(join(fnd.dir, 'data'))
  changeOneLine()
  record('uploaded', await uploadedBytes(fnd.port, url => deploy(fnd, url, ...withoutStart)))
  record('disk', (await diskBytes(join(fnd.dir, 'data'))) - before)
  // tar rounds the times of modification, so the first rsync has more to do.
  await run(['rsync', '-a', `${project}/`, copy])
  for (let count = 0; count < 3; count++) {
    changeOneLine()
    await time('rsync -a', () => run(['rsync', '-a', `${project}/`, copy]))
    await time('redeploy', () => deploy(fnd, fnd.url, ...withoutStart))
  }
  await run(['rm', '-r', 'a.tar', 'b.tar', 'copy'])
}

async function respondsAt(url: string): Promise<boolean> {
  const response = await fetch(url, { keepalive: false }).catch(() => undefined)
  if (response === undefined) return false
  const text = await response.text()
  if (text !== 'ready') throw new Error(`unexpected response: ${text}`)
  return true
}

async function startDirectly(runtime: string): Promise<void> {
  const port = await freePort()
  const env = { ...Bun.env, PORT: String(port), BUN_BE_BUN: '1' }
  let child: Bun.Subprocess | undefined
  await time(`direct start, ${runtime}`, async () => {
    child = Bun.spawn([runtime === 'node' ? 'node' : binary, 'server.js'], { cwd: project, env })
    while (!(await respondsAt(`http://127.0.0.1:${port}/`))) {
      if (child.exitCode !== null) throw new Error('the server exited')
      await Bun.sleep(2)
    }
  })
  child?.kill()
  await child?.exited
}

async function startRounds(runtime: string): Promise<void> {
  await using fnd = await BenchFnd.start()
  const flags = ['--runtime', runtime, '--idle-timeout', '1']
  await deploy(fnd, fnd.url, ...flags)
  // Most instances start from a version that is a layer over the first.
  changeOneLine()
  const deployed = await deploy(fnd, fnd.url, ...flags)
  for (let round = 0; round < 3 * rounds; round++) {
    while ((await fnd.describe(deployed.fn_id)).instances.length > 0) await Bun.sleep(100)
    await startDirectly(runtime)
    await time(`instance start, ${runtime}`, () => respondsAt(deployed.url))
  }
}

function ratio(name: string, base: string, targetMax: number): Figure {
  return { name: `${name} ÷ ${base}`, value: result(name) / result(base), unit: '', targetMax }
}

try {
  const treeBytes = generateProject(project, Number(values.files), Number(values.megabytes) * 1e6)
  const figures: Figure[] = []
  if (values.parts.includes('deploy')) {
    for (let round = 0; round < rounds; round++) await deployRound()
    const share = (name: string, key: string): Figure => ({
      name: `${name} by a redeploy (${Math.round(result(key) / 1000)} kB)`,
      value: (100 * result(key)) / treeBytes,
      unit: '% of the tree',
      targetMax: 2,
    })
    figures.push(
      ratio('first deploy', 'tar, copy, untar and flush', 3),
      ratio('redeploy', 'rsync -a', 5),
      share('uploaded', 'uploaded'),
      share('disk added', 'disk'),
    )
  }
  for (const runtime of values.parts.includes('start') ? ['embedded', 'node'] : []) {
    await startRounds(runtime)
    figures.push(ratio(`instance start, ${runtime}`, `direct start, ${runtime}`, 1.3))
  }
  const times = [...samples.keys()].filter(name => name !== 'uploaded' && name !== 'disk')
  table([['', 'ms'], ...times.map(name => [name, result(name)])])
  console.log()
  printFigures(figures)
} finally {
  rmSync(dir, { recursive: true, force: true })
}
