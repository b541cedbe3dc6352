/**
 * Compares warm calls of a plain function, a fetch handler and a Lambda handler with what a user
 * would run instead: the same logic on Bun and on Node behind nginx, and on workerd, which has no
 * proxy. The sides take turns in each round, and a figure is the median of the rounds' ratios.
 *
 * wrk makes the load. It shares the cores with the servers, and needs less of them than load.ts,
 * whose own cost would bring every ratio closer to 1. It takes only whole seconds.
 *
 * npm run bench -- hot [--rounds N] [--seconds S] [--warm-up S] [--forms plain,fetch,lambda]
 *   [--loads get-1,get-32,post-32,get-1000] [--sides fnd,bun,node,workerd]
 */
import { parseArgs } from 'node:util'
import { type Figure, printFigures } from './figures.ts'
import { BenchFnd, cpuUs, median, table } from './fnd.ts'
import { checkResponses, type Method, prepareLoad, type Send } from './hot/requests.ts'
import {
  type Baseline,
  baselines,
  deployForm,
  type Form,
  forms,
  type Side,
  startBaseline,
} from './hot/sides.ts'

type Target = Pick<Figure, 'targetMin' | 'isAim'>

interface Load {
  readonly method: Method
  readonly clients: number
  /** For the ratio to Bun behind nginx. */
  readonly targets: Partial<Record<Form, Target>>
  /** The only forms and baselines that get this load. */
  readonly only?: readonly (Form | Baseline)[]
  /** Lengthens a turn, so that opening its connections is a small part of it. */
  readonly secondsMin?: number
}

const targets: Load['targets'] = {
  plain: { targetMin: 0.8 },
  fetch: { targetMin: 0.8 },
  lambda: { targetMin: 0.7, isAim: true },
}
const loads = {
  'get-1': { method: 'GET', clients: 1, targets: { fetch: { targetMin: 0.7 } } },
  'get-32': { method: 'GET', clients: 32, targets },
  'post-32': { method: 'POST', clients: 32, targets },
  // This comes last, because it starts further instances.
  'get-1000': { method: 'GET', clients: 1000, targets: {}, only: ['fetch', 'bun'], secondsMin: 3 },
} satisfies Record<string, Load>

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '11' },
    seconds: { type: 'string', default: '1' },
    'warm-up': { type: 'string', default: '3' },
    forms: { type: 'string' },
    loads: { type: 'string' },
    sides: { type: 'string' },
  },
})

function fail(message: string): never {
  console.error(message)
  process.exit(2)
}

function countOf(flag: 'rounds' | 'seconds' | 'warm-up'): number {
  if (!/^[1-9]\d*$/.test(values[flag])) fail(`--${flag} takes a whole number, from 1 up.`)
  return Number(values[flag])
}

/** The keys of `all` that the flag lists, or every key without the flag. */
function chosen<Key extends string>(flag: keyof typeof values, all: Record<Key, unknown>): Key[] {
  const keys = Object.keys(all) as Key[]
  const names = values[flag]?.split(',') ?? keys
  if (!names.every(name => Object.hasOwn(all, name))) fail(`--${flag} takes ${keys.join(',')}.`)
  return keys.filter(key => names.includes(key))
}

const [rounds, seconds, warmUpSeconds] = [countOf('rounds'), countOf('seconds'), countOf('warm-up')]
const [chosenForms, chosenLoads] = [chosen('forms', forms), chosen('loads', loads)]
const chosenSides = chosen('sides', { fnd: 'fnd', ...baselines })

interface Turn {
  readonly perSecond: number
  readonly p99Ms: number
  /** CPU time for each call. */
  readonly frontUs: number
  readonly functionUs: number
  readonly processCount: number
}

async function measure(side: Side, send: Send, clients: number, duration: number): Promise<Turn> {
  const earlierPids = [...side.frontPids, ...(await side.functionPids())]
  const beforeUs = new Map(earlierPids.map(pid => [pid, cpuUs(pid)]))
  const { calls, durationUs, p99Us } = await send(side.url, clients, duration)
  const functionPids = await side.functionPids()
  const usPerCall = (pids: readonly number[]): number =>
    pids.reduce((sum, pid) => sum + cpuUs(pid) - (beforeUs.get(pid) ?? 0), 0) / calls
  return {
    perSecond: (calls * 1e6) / durationUs,
    p99Ms: p99Us / 1000,
    frontUs: side.frontPids.length === 0 ? Number.NaN : usPerCall(side.frontPids),
    functionUs: usPerCall(functionPids),
    processCount: functionPids.length,
  }
}

function nameOf({ method, clients }: Load): string {
  return `${method}, ${clients} ${clients === 1 ? 'client' : 'clients'}`
}

/** Prints the medians of each side, and returns its rate in each round. */
async function runRounds(load: Load): Promise<Map<Form | Baseline, number[]>> {
  const send = prepareLoad(fnd.dir, load.method)
  const runs = [...sides]
    .filter(([key]) => load.only?.includes(key) ?? true)
    .map(([key, side]) => ({ key, side, turns: [] as Turn[] }))
  const duration = Math.max(seconds, load.secondsMin ?? 0)
  for (const { side } of runs) await send(side.url, load.clients, warmUpSeconds)
  for (let round = 0; round < rounds; round += 1) {
    // In a fixed order, a drift of the machine's speed would always favour the same side.
    for (const { side, turns } of round % 2 === 0 ? runs : runs.toReversed()) {
      turns.push(await measure(side, send, load.clients, duration))
    }
  }
  const columns = ['perSecond', 'p99Ms', 'frontUs', 'functionUs', 'processCount'] as const
  table([
    [nameOf(load), 'calls/s', 'p99 ms', 'CPU µs/call: front', 'function', 'its processes'],
    ...runs.map(({ side, turns }) => [
      side.name,
      ...columns.map(column => median(turns.map(turn => turn[column]))),
    ]),
  ])
  console.log()
  return new Map(runs.map(({ key, turns }) => [key, turns.map(turn => turn.perSecond)]))
}

await using fnd = await BenchFnd.startAsDaemon()
await using stack = new AsyncDisposableStack()
const sides = new Map<Form | Baseline, Side>()
for (const key of chosenSides) {
  if (key !== 'fnd') sides.set(key, await startBaseline(key, fnd.dir, stack))
  else for (const form of chosenForms) sides.set(form, await deployForm(fnd, form))
}
for (const { name, url } of sides.values()) await checkResponses(name, url)
console.log(`pids for a profiler: fnd ${fnd.pid}`)
for (const side of sides.values()) console.log(`  ${side.name}: ${await side.functionPids()}`)
console.log()

const compared = chosenSides.filter(key => key !== 'fnd')
const ratioRows: (string | number)[][] = []
const figures: Figure[] = []
for (const load of chosenLoads.map((key): Load => loads[key])) {
  const rates = await runRounds(load)
  for (const form of chosenForms) {
    const own = rates.get(form)
    if (own === undefined) continue
    const ratioTo = (baseline: Baseline): number =>
      median(own.map((rate, round) => rate / (rates.get(baseline)?.[round] ?? Number.NaN)))
    const name = `${forms[form]}, ${nameOf(load)}`
    ratioRows.push([name, median(own), ...compared.map(ratioTo)])
    if (!rates.has('bun')) continue
    figures.push({ name, value: ratioTo('bun'), unit: `× ${baselines.bun}`, ...load.targets[form] })
  }
}
table([['', 'calls/s', ...compared.map(key => `÷ ${baselines[key]}`)], ...ratioRows])
console.log()
printFigures(figures)
