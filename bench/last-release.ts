/**
 * Compares this build with the last release, both with default settings: warm calls of each form of
 * function and of a web service on the embedded runtime, and cold starts with and without a spare.
 * The two take turns, and a figure is the median of the rounds' ratios.
 *
 * npm run bench -- last-release [--rounds N] [--parts warm,cold]
 */
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { withClosedHost } from '../test/launcher.ts'
import { binaryOf, lastRelease } from '../test/system/upgrade/releases.ts'
import { type Figure, printFigures, quantile, requestText, timedRequest } from './figures.ts'
import { BenchFnd, binary, helloSource, median, table } from './fnd.ts'
import { checkResponses, prepareLoad } from './hot/requests.ts'
import { deployForm, type Form, forms } from './hot/sides.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '11' },
    parts: { type: 'string', default: 'warm,cold' },
  },
})
const rounds = Number(values.rounds)
const programs = [binary, await binaryOf(lastRelease)]
const clients = 32
const warmUpSeconds = 3
/** Long enough for the old instance to stop and for the spares to start. */
const pauseMs = 600

/** Measures one side once. */
type Turn = () => Promise<number>
type Prepare = (fnd: BenchFnd) => Promise<Turn>

async function deployService(fnd: BenchFnd): Promise<string> {
  const dir = join(fnd.dir, 'service')
  mkdirSync(dir)
  cpSync(join(import.meta.dir, 'hot/fixtures/node.mjs'), join(dir, 'server.mjs'))
  writeFileSync(join(dir, 'package.json'), '{"scripts":{"start":"node server.mjs $PORT"}}')
  const flags = ['--app', 'bench', '--name', 'web', '--runtime', 'embedded', '--json']
  const output = await Bun.$`${fnd.program} deploy ${dir} ${flags}`.env(fnd.environment).json()
  return output.url
}

function warmCalls(deploy: (fnd: BenchFnd) => Promise<string>): Prepare {
  return async fnd => {
    const url = await deploy(fnd)
    await checkResponses(fnd.program, url)
    const send = prepareLoad(fnd.dir, 'GET')
    await send(url, clients, warmUpSeconds)
    return async () => {
      const { calls, durationUs } = await send(url, clients, 1)
      return (calls * 1e6) / durationUs
    }
  }
}

async function coldStarts(fnd: BenchFnd): Promise<Turn> {
  const { fn_id, url } = await fnd.deploy('cold', helloSource)
  const request = requestText('GET', new URL(url).pathname)
  const target = { hostname: '127.0.0.1', port: fnd.port }
  return async () => {
    const response = await fnd.api(`/fnd/v1/fns/${fn_id}/restart`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ stop_first: true }),
    })
    if (!response.ok) throw new Error(`cannot stop the function: ${await response.text()}`)
    await Bun.sleep(pauseMs)
    const { firstByteMs } = await timedRequest(target, request, performance.now())
    // The start of the next spare would otherwise fall into the other side's turn.
    await Bun.sleep(pauseMs / 3)
    return firstByteMs
  }
}

interface Subject {
  readonly part: 'warm' | 'cold'
  readonly name: string
  readonly prepare: Prepare
  readonly env?: Readonly<Record<string, string>>
}

const subjects: readonly Subject[] = [
  ...(Object.keys(forms) as Form[]).map((form): Subject => {
    const prepare = warmCalls(async fnd => (await deployForm(fnd, form)).url)
    return { part: 'warm', name: `${forms[form]}, calls/s`, prepare }
  }),
  { part: 'warm', name: 'web service, calls/s', prepare: warmCalls(deployService) },
  { part: 'cold', name: 'cold start with a spare, ms', prepare: coldStarts },
  {
    part: 'cold',
    name: 'cold start without a spare, ms',
    prepare: coldStarts,
    env: { FND_SPARE_WORKERS: '0' },
  },
]

/** Returns the results of this build and of the release, round by round. */
async function measure({ prepare, env }: Subject): Promise<number[][]> {
  await using servers = new AsyncDisposableStack()
  const sides: { readonly turn: Turn; readonly results: number[] }[] = []
  for (const program of programs) {
    const fnd = servers.use(await BenchFnd.startAsDaemon({ ...withClosedHost, ...env }, program))
    sides.push({ turn: await prepare(fnd), results: [] })
  }
  for (let round = 0; round < rounds; round += 1) {
    // In a fixed order, a drift of the machine's speed would always favour the same side.
    for (const side of round % 2 === 0 ? sides : sides.toReversed()) {
      side.results.push(await side.turn())
    }
  }
  return sides.map(side => side.results)
}

const rows: (string | number)[][] = []
const figures: Figure[] = []
for (const subject of subjects.filter(({ part }) => values.parts.split(',').includes(part))) {
  const [own = [], released = []] = await measure(subject)
  const ratios = own.map((result, round) => result / (released[round] ?? Number.NaN))
  const { name, part } = subject
  rows.push([name, median(own), median(released), quantile(ratios, 0.25), quantile(ratios, 0.75)])
  figures.push({
    name,
    value: median(ratios),
    unit: '× the last release',
    isLowerBetter: part === 'cold',
  })
}
table([['', 'this build', 'last release', 'ratio: first quartile', 'third'], ...rows])
console.log()
printFigures(figures)
