/**
 * Measures what a server loses if another system built it, so that it has no bytecode. It builds
 * both executables, runs them in turn, and compares their CPU time and memory.
 *
 * npm run bench -- bytecode [--rounds N] [--calls N]
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { buildFnd, thisMachine } from '../build.ts'
import { targetFor } from '../scripts/build/targets.ts'
import { BenchFnd, cpuUs, helloSource, median, statusMb, table } from './fnd.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '7' },
    calls: { type: 'string', default: '10000' },
  },
})
const calls = Number(values.calls)

type Figures = Record<string, number>

function commandCpuMs(fnd: BenchFnd, command: string[]): number {
  const { success, stderr, resourceUsage } = Bun.spawnSync(command, { env: fnd.environment })
  if (!success) throw new Error(`${command.join(' ')} failed: ${stderr}`)
  return Number(resourceUsage.cpuTime.total) / 1000
}

async function call(url: string): Promise<void> {
  for (let count = 0; count < calls; count += 1) {
    const response = await fetch(url)
    const text = await response.text()
    if (!response.ok) throw new Error(`a call failed: ${text}`)
  }
}

async function measure(program: string): Promise<Figures> {
  await using fnd = await BenchFnd.start({}, program)
  const { pid } = fnd.process
  const startMs = cpuUs(pid) / 1000
  const startedMb = statusMb(pid, 'VmRSS')
  const { url } = await fnd.deploy('hello', helloSource)
  await call(url)
  const warmUs = cpuUs(pid)
  await call(url)
  return {
    'start of the server, CPU ms': startMs,
    'warm call, CPU µs of the server': (cpuUs(pid) - warmUs) / calls,
    'fnd --version, CPU ms': commandCpuMs(fnd, [program, '--version']),
    'fnd status, CPU ms': commandCpuMs(fnd, [program, 'status']),
    'memory after the start, MB': startedMb,
    'memory after the calls, MB': statusMb(pid, 'VmRSS'),
  }
}

const dir = mkdtempSync(join(tmpdir(), 'fnd-bytecode-'))
try {
  const [here, elsewhere] = [join(dir, 'here'), join(dir, 'elsewhere')]
  const target = targetFor(thisMachine())
  await buildFnd({ outfile: here, target, host: thisMachine() })
  await buildFnd({ outfile: elsewhere, target, host: { os: 'darwin', cpu: 'arm64' } })
  const rounds: (readonly [Figures, Figures])[] = []
  for (let round = 0; round < Number(values.rounds); round += 1) {
    rounds.push([await measure(here), await measure(elsewhere)])
  }
  const rows = Object.keys(rounds[0]?.[0] ?? {}).map(name => {
    const of = (side: 0 | 1) => median(rounds.map(round => round[side][name] ?? Number.NaN))
    return [name, of(0), of(1), of(1) / of(0)]
  })
  table([['median', 'with bytecode', 'without', 'ratio'], ...rows])
} finally {
  rmSync(dir, { recursive: true })
}
