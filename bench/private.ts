/**
 * Measures hot calls of a private function with a rate limit, by a named token, against the same
 * code as an open function. They alternate in each round, on one server.
 *
 * npm run bench -- private [--rounds N] [--seconds S]
 */
import { parseArgs } from 'node:util'
import { BenchFnd, helloSource, median, table } from './fnd.ts'
import { requestTo } from './front.ts'
import { runLoad } from './load.ts'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '9' }, seconds: { type: 'string', default: '1' } },
})

await using fnd = await BenchFnd.start()
const body = JSON.stringify({ name: 'bench', role: 'invoke', app: 'bench' })
const created = await fnd.api('/fnd/v1/tokens', { method: 'POST', body })
const { token } = (await created.json()) as { token: string }

async function sideOf(name: string, flags: readonly string[]) {
  const { invoke_url } = await fnd.deploy(name, helloSource, ['--memory', '512', ...flags])
  const lines = flags.length === 0 ? '\r\n' : `\r\nAuthorization: Bearer ${token}\r\n`
  const request = requestTo(new URL(invoke_url).pathname).replace('\r\n', lines)
  return { name, request, rates: [] as number[] }
}

const limited = ['--private', '--rate-limit', '999999/s']
const open = await sideOf('open', [])
const sides = [
  open,
  await sideOf('private', limited),
  await sideOf('private-by-address', [...limited, '--rate-limit-by', 'address']),
]
const target = { hostname: '127.0.0.1', port: fnd.port }
const durationMs = Number(values.seconds) * 1000
// The first round only warms up.
for (let round = 0; round <= Number(values.rounds); round += 1) {
  const first = round % sides.length
  for (const { name, request, rates } of [...sides.slice(first), ...sides.slice(0, first)]) {
    const { perSecond, errors } = await runLoad({ target, request, connections: 32, durationMs })
    if (errors > 0) throw new Error(`${errors} calls of ${name} failed`)
    if (round > 0) rates.push(perSecond)
  }
}
table([
  ['', 'calls/s', 'of open (target 0.85)'],
  ...sides.map(({ name, rates }) => [
    name,
    median(rates),
    median(rates.map((rate, round) => rate / (open.rates[round] ?? 0))),
  ]),
])
