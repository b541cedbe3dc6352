/**
 * `npm run bench:scale` grows a cluster of small nodes from one to five, and compares the work that
 * it completes with that of one node, and with nginx in front of the same nodes. Needs root.
 */
import { parseArgs } from 'node:util'
import { type Figure, printFigures } from './figures.ts'
import { table } from './fnd.ts'
import { startNginx } from './front.ts'
import { type Load, loads, Running } from './scale/loads.ts'
import { SmallNodes } from './scale/nodes.ts'

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '6' },
    'warm-up': { type: 'string', default: '8' },
    nodes: { type: 'string', default: '3,5' },
    loads: { type: 'string', default: loads.map(({ name }) => name).join() },
  },
})
const chosen = loads.filter(({ name }) => values.loads.split(',').includes(name))
const sizes = values.nodes.split(',').map(Number)
const entries = ['one', 'all', 'nginx']
const entryNames: Record<string, string> = { all: 'all nodes', one: 'one node', nginx: 'nginx' }
const targets: Record<number, number> = { 3: 2.4, 5: 4.5 }
/** A node has its fair share when it runs this much of an equal part, over `windowS`. */
const fairMin = 0.8
const windowS = 3
/** After a change of the entry. */
const settleMs = 1500
const joinSMax = 60

await using nodes = new SmallNodes()

const sum = (counts: readonly number[]) => counts.reduce((total, count) => total + count, 0)

/** Calls a second, by where they enter. The function is new, and must spread in the warm-up. */
async function ratesOf(load: Load, wanted: readonly string[]): Promise<number[]> {
  const { members, first } = nodes
  const servers = members.map(({ port }) => `127.0.0.1:${port}`)
  await using nginx = await startNginx(first.dir, servers, '')
  await using running = await Running.deploy(nodes, load)
  const { target } = nginx.side
  const urlsOf: Record<string, string[]> = {
    one: [first.url],
    all: members.map(({ url }) => url),
    nginx: 'port' in target ? [`http://127.0.0.1:${target.port}`] : [],
  }
  const rates: number[] = []
  // nginx would only see the requests that enqueue, so it is no baseline for queued calls.
  for (const entry of wanted.filter(one => one !== 'nginx' || !load.isQueued)) {
    running.start(urlsOf[entry] ?? [], members.length)
    await Bun.sleep(rates.length === 0 ? 1000 * Number(values['warm-up']) : settleMs)
    const before = await nodes.completed()
    const fromMs = performance.now()
    await Bun.sleep(1000 * Number(values.seconds))
    const counts = (await nodes.completed()).map((count, at) => count - (before[at] ?? 0))
    rates.push((1000 * sum(counts)) / (performance.now() - fromMs))
    console.log(`${load.name} at ${entryNames[entry]}, by node: ${counts.join(' ')}`)
    await running.stop()
  }
  return rates
}

/** Adds a node while callers reach only the others. Returns the time from its start. */
async function joinUnder(load: Load): Promise<Figure> {
  await using running = await Running.deploy(nodes, load)
  const count = nodes.members.length + 1
  running.start(
    nodes.members.map(({ url }) => url),
    count,
  )
  await Bun.sleep(3000)
  const fromMs = performance.now()
  const elapsedS = () => (performance.now() - fromMs) / 1000
  await nodes.add()
  const samples: number[][] = []
  for (let isFair = false; !isFair && elapsedS() < joinSMax; ) {
    await Bun.sleep(1000)
    samples.push(await nodes.completed())
    const before = samples.at(-1 - windowS)
    const ran = samples.at(-1)?.map((total, at) => total - (before?.[at] ?? total)) ?? []
    isFair = (ran.at(-1) ?? 0) > (fairMin * sum(ran)) / count
  }
  const name = `node ${count} has a fair share of ${load.name}`
  return { name, value: elapsedS(), unit: 's after its start', targetMax: 30 }
}

await nodes.add()
const alone = new Map<Load, number>()
for (const load of chosen) alone.set(load, (await ratesOf(load, ['one']))[0] ?? 0)
const figures: Figure[] = []
const rows: (string | number)[][] = []
for (const size of sizes) {
  while (nodes.members.length < size) {
    // The joins take the loads in an order that has each kind of code, and both kinds of call.
    const load = chosen[[0, 2, 4, 1][nodes.members.length - 1] ?? 0] ?? chosen[0]
    if (load !== undefined) figures.push(await joinUnder(load))
  }
  for (const [load, baseRate] of alone) {
    const rates = await ratesOf(load, entries)
    const ratios = entries.map((_, at) => (rates[at] ?? Number.NaN) / baseRate)
    rows.push([load.name, size, baseRate, ...ratios])
    figures.push({
      name: `${load.name} on ${size} nodes`,
      value: ratios[entries.indexOf('all')] ?? Number.NaN,
      unit: '× one node',
      targetMin: targets[size] ?? 0.8 * size,
    })
  }
}
const heads = entries.map(entry => `× that, at ${entryNames[entry]}`)
table([['', 'nodes', 'calls/s of one node', ...heads], ...rows])
printFigures(figures)
