/**
 * A handler of each form sees what it saw in the last release, and so does its caller: both get the
 * same random calls.
 *
 * `FND_SEED` and `FND_ROUNDS` choose the calls and multiply their number. `FND_CALLS_REFERENCE`
 * names an executable in place of that release, and `FND_CALLS_RUNTIME=node` deploys to the newest
 * Node.
 */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { rounds, seed } from '../../seed.ts'
import { until } from '../../until.ts'
import { binaryOf, lastRelease } from './releases.ts'
import { type Call, callFrom } from './same-calls/calls.ts'
import { Choices } from './same-calls/choices.ts'
import { differencesOf, factsOf, violationsOf } from './same-calls/compare.ts'
import { headOf } from './same-calls/exchange.ts'
import { isLeftOut } from './same-calls/left-out.ts'
import { type Sample, samples } from './same-calls/samples.ts'
import { type Outcome, Side } from './same-calls/side.ts'

setDefaultTimeout(300_000 * Math.max(rounds, 1))

const callCount = Math.ceil(150 * rounds)
const failuresMax = 3
const runtime = process.env.FND_CALLS_RUNTIME ?? 'embedded'
const deployed = samples.filter(({ needsEmbedded }) => runtime === 'embedded' || !needsEmbedded)

const stack = new AsyncDisposableStack()
let sides: readonly [reference: Side, current: Side]

beforeAll(async () => {
  const reference = process.env.FND_CALLS_REFERENCE ?? (await binaryOf(lastRelease))
  sides = [stack.use(new Side(reference)), stack.use(new Side(binary))]
  const starts = sides.map(side => side.start(deployed, runtime))
  // A side that is still starting could not be stopped.
  await Promise.allSettled(starts)
  await Promise.all(starts)
})

afterAll(() => stack.disposeAsync())

/** A handler that has responded without waiting reports a moment later, if it ran at all. */
async function awaitReports(outcomes: readonly Outcome[]): Promise<void> {
  const hasReport = ({ seen }: Outcome) => seen.length > 0
  await until(() => outcomes.some(hasReport), 'a handler reports', 50).catch(() => {})
  if (!outcomes.some(hasReport)) return
  // A report that stays away shows as a difference.
  await until(() => outcomes.every(hasReport), 'both handlers report', 10_000).catch(() => {})
}

/**
 * Returns what is wrong with the call, and adds the kinds of its reports to `kinds`. In 0.8.0 too,
 * a few results depend on whether a body overtakes a head, so a difference has to show three times.
 */
async function compare(
  sample: Sample,
  call: Call,
  kinds: Set<string>,
  tries = 3,
): Promise<string[]> {
  const { name } = sample
  const sentMs = Date.now()
  const [old, current] = await Promise.all([sides[0].run(name, call), sides[1].run(name, call)])
  if (call.isImmediate) await awaitReports([old, current])
  for (const seen of [...old.seen, ...current.seen]) kinds.add(`${seen.kind} on ${seen.runtime}`)
  const violations = [
    ...violationsOf(call, old, sentMs).map(text => `reference: ${text}`),
    ...violationsOf(call, current, sentMs).map(text => `current: ${text}`),
  ]
  const differences = differencesOf(
    factsOf(call, old, sides[0].variablesOf(name)),
    factsOf(call, current, sides[1].variablesOf(name)),
  )
  const mayBeRace = violations.length === 0 && differences.length > 0 && tries > 1
  return mayBeRace ? compare(sample, call, kinds, tries - 1) : [...violations, ...differences]
}

function describeCall(call: Call): string {
  const { way, via, mode, body, order } = call
  const head = headOf(call)
    .replace(/z{100,}/g, 'z…')
    .trim()
    .split('\r\n')
  const request = way === 'schedule' ? [`schedule ${call.target}`] : [...head, `(body: ${body})`]
  return [`${way}, ${via}, ${mode}`, ...request, `order: ${JSON.stringify(order)}`].join('\n    ')
}

test.each(deployed.map(sample => [sample.name, sample] as const))('%s', async (name, sample) => {
  const { takes, hasRoutes = false } = sample
  for (const side of sides) expect(await side.formOf(name)).toEqual({ takes, hasRoutes })
  const choices = new Choices(seed ^ Bun.hash.crc32(name))
  const kinds = new Set<string>()
  const failures: string[] = []
  const keepsPrefixFrom = Math.floor(callCount * 0.8)
  // A rare kind of call may need further attempts.
  const countOf = () => callCount + (kinds.size < sample.kinds.length ? 1000 : 0)
  for (let id = 0; id < countOf() && failures.length < failuresMax; id++) {
    if (id === keepsPrefixFrom) await Promise.all(sides.map(side => side.keepPrefix(name)))
    const call = callFrom(choices, sample, id)
    if (isLeftOut(call, name)) continue
    const problems = await compare(sample, call, kinds)
    if (call.order.result === 'reused') problems.push(...(await compare(sample, call, kinds)))
    if (problems.length === 0) continue
    const title = `call ${id}${id >= keepsPrefixFrom ? ', with keep-prefix' : ''}`
    failures.push([`${title}: ${describeCall(call)}`, ...problems].join('\n  '))
  }
  const replay = `FND_SEED=${seed} FND_ROUNDS=${rounds}, -t '^${name}$'`
  if (failures.length > 0) throw new Error([`replay with ${replay}`, ...failures].join('\n\n'))
  expect(kinds).toEqual(new Set(sample.kinds.map(kind => `${kind} on ${runtime}`)))
})
