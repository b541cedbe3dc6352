/** Runs the random operator of test/system/operator on several sites side by side. Needs root. */
import { parseArgs } from 'node:util'
import { binary } from '../test/e2e/fnd.ts'
import { seed } from '../test/seed.ts'
import {
  describeFailure,
  type ExploreOptions,
  explore,
  replay,
} from '../test/system/operator/explore.ts'
import type { Setup, Step } from '../test/system/operator/steps.ts'
import { binaryOf, lastRelease } from '../test/system/upgrade/releases.ts'
import { stopDescendants } from './testing/descendants.ts'

const usage = `npm run operator -- [options]
  --steps 200        how many steps to take, divided among the sites
  --sites LIST       default: processes:1,processes:3,compose:1,compose:3
  --only LIST        only these choices of steps.ts, such as deploy,broken,rollback
  --shrink 300       how many seconds to spend on shrinking a failure
  --replay JSON      take the steps that a failure has printed, on the one site of --sites
  --verbose          print each step
FND_SEED sets the seed, and FND_BINARY the executable under test.`

const { values } = parseArgs({
  options: {
    steps: { type: 'string', default: '200' },
    sites: { type: 'string', default: 'processes:1,processes:3,compose:1,compose:3' },
    only: { type: 'string' },
    shrink: { type: 'string', default: '300' },
    replay: { type: 'string' },
    verbose: { type: 'boolean' },
    help: { type: 'boolean' },
  },
})
if (values.help) {
  console.log(usage)
  process.exit(0)
}

function setupOf(name: string): Setup {
  if (!/^(processes|compose):[13]$/.test(name)) throw new Error(`${name} is no site\n${usage}`)
  const [workload, nodes] = name.split(':')
  return { workload, nodes: Number(nodes) } as Setup
}

// The nodes would outlive a stopped run, and slow down whatever runs next.
process.on('SIGTERM', () => {
  stopDescendants()
  process.exit(143)
})

const sites = values.sites.split(',')
const formerProgram = await binaryOf(lastRelease)
const times = new Map<string, number[]>()
let stepCount = 0

async function runSite(name: string, at: number): Promise<boolean> {
  const onStep = (label: string, elapsedMs: number, step?: Step, transcript = ''): void => {
    times.set(label, [...(times.get(label) ?? []), elapsedMs])
    const isReplay = values.replay !== undefined
    if (values.verbose || isReplay)
      console.log(name, seconds(elapsedMs), JSON.stringify(step ?? label))
    if (isReplay) console.log(transcript)
    if (step !== undefined && ++stepCount % 100 === 0) console.log(`${stepCount} steps`)
  }
  const options: ExploreOptions = {
    setup: setupOf(name),
    program: binary,
    formerProgram,
    seed: seed + at,
    steps: Math.ceil(Number(values.steps) / sites.length),
    shrinkMs: Number(values.shrink) * 1000,
    only: values.only?.split(','),
    onStep,
  }
  const failure = await (values.replay === undefined
    ? explore(options)
    : replay(options, JSON.parse(values.replay)))
  console.log(`${name}: ${failure ? describeFailure(options, failure) : 'no difference'}`)
  return failure === undefined
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`
}

const results = await Promise.all(sites.map(runSite))
for (const [label, list] of [...times].sort()) {
  const mean = seconds(list.reduce((sum, ms) => sum + ms) / list.length)
  const count = String(list.length).padStart(5)
  console.log(`${label.padEnd(30)}${count} times, mean ${mean}, max ${seconds(Math.max(...list))}`)
}
console.log(`${stepCount} steps passed in ${seconds(performance.now())}`)
process.exit(results.every(Boolean) ? 0 : 1)
