/**
 * `npm run bench -- scale` grows a cluster of small nodes from one to five, and compares the work
 * that it completes with that of one node, and with nginx in front of the same nodes. Needs root.
 *
 * The single node is a separate server that runs the same load during the same seconds, because the
 * speed of a shared machine can double from one minute to the next.
 */
import { parseArgs } from 'node:util'
import { type Figure, printFigures } from './figures.ts'
import { median, table } from './fnd.ts'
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
/**
 * The entry that has a target is measured this many times as long as the others. A small node
 * completes about 15 calls a second, and the ratio of a few seconds varies by a quarter.
 */
const longerForTarget = 6
/** A node has its fair share when it runs this much of an equal part, over `windowS`. */
const fairMin = 0.8
const windowS = 3
/** After a change of the entry. */
const settleMs = 1500
const joinSMax = 60

await using nodes = new SmallNodes()
await using single = new SmallNodes()

const sum = (counts: readonly number[]) => counts.reduce((total, count) => total + count, 0)

/** The calls a second that each node completes. */
async function measure(side: SmallNodes, entry: string): Promise<number[]> {
  const before = await side.completed()
  const fromMs = performance.now()
  await Bun.sleep(1000 * Number(values.seconds) * (entry === 'all' ? longerForTarget : 1))
  const after = await side.completed()
  const seconds = (performance.now() - fromMs) / 1000
  return after.map((count, at) => (count - (before[at] ?? 0)) / seconds)
}

interface Comparison {
  readonly singleRate: number
  readonly ratio: number
}

/** One comparison for each entry. The function is new, and must spread in the warm-up. */
async function compare(load: Load): Promise<Comparison[]> {
  const { members, first } = nodes
  const servers = members.map(({ port }) => `127.0.0.1:${port}`)
  await using nginx = await startNginx(first.dir, servers)
  await using baseline = await Running.deploy(single, load)
  await using running = await Running.deploy(nodes, load)
  const { target } = nginx.side
  const urlsOf: Record<string, string[]> = {
    one: [first.url],
    all: members.map(({ url }) => url),
    nginx: 'port' in target ? [`http://127.0.0.1:${target.port}`] : [],
  }
  const comparisons: Comparison[] = []
  // nginx would only see the requests that enqueue, so it is no baseline for queued calls.
  for (const entry of entries.filter(one => one !== 'nginx' || !load.isQueued)) {
    running.start(urlsOf[entry] ?? [], members.length)
    baseline.start([single.first.url], 1)
    await Bun.sleep(comparisons.length === 0 ? 1000 * Number(values['warm-up']) : settleMs)
    const [rates, [singleRate = 0]] = await Promise.all([
      measure(nodes, entry),
      measure(single, entry),
    ])
    comparisons.push({ singleRate, ratio: sum(rates) / singleRate })
    const byNode = rates.map(rate => rate.toFixed(1)).join(' ')
    console.log(`${load.name} at ${entryNames[entry]}: ${byNode}; alone: ${singleRate.toFixed(1)}`)
    await Promise.all([running.stop(), baseline.stop()])
  }
  return comparisons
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
  for (let isFair = false; !isFair && elapsedS() < joinSMax;) {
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
await single.add()
const figures: Figure[] = []
const rows: (string | number)[][] = []
for (const size of sizes) {
  while (nodes.members.length < size) {
    // The joins take the loads in an order that has each kind of code, and both kinds of call.
    const load = chosen[[0, 2, 4, 1][nodes.members.length - 1] ?? 0] ?? chosen[0]
    if (load !== undefined) figures.push(await joinUnder(load))
  }
  for (const load of chosen) {
    const comparisons = await compare(load)
    const ratios = entries.map((_, at) => comparisons[at]?.ratio ?? Number.NaN)
    rows.push([load.name, size, median(comparisons.map(one => one.singleRate)), ...ratios])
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
