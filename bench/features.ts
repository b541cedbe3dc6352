/**
 * Times everyday features through the interface that users call, on one node. Each has a small and
 * a large input, and stands beside the plain tool that does the same job. The sides take turns.
 *
 * npm run bench -- features [--rounds N] [--parts P,P]
 */
import { parseArgs } from 'node:util'
import { consoleRows } from './features/console.ts'
import { containerRows } from './features/containers.ts'
import { logRows } from './features/logs.ts'
import { collectionRows, keyRows } from './features/redis.ts'
import { type Part, type Row, Setting } from './features/setting.ts'
import { volumeRows } from './features/volumes.ts'
import { webRows } from './features/web.ts'
import { median, table } from './fnd.ts'

const parts: Readonly<Record<string, Part>> = {
  web: webRows,
  collections: collectionRows,
  keys: keyRows,
  volumes: volumeRows,
  logs: logRows,
  console: consoleRows,
  containers: containerRows,
}

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    parts: { type: 'string', default: Object.keys(parts).join() },
  },
})
const chosen = values.parts.split(',').map(name => {
  const part = parts[name]
  if (part === undefined) throw new Error(`--parts: ${name} is none of ${Object.keys(parts)}`)
  return part
})

async function measure({ name, beside, own, plain, runsOnce }: Row) {
  const rounds: { ownMs: number; plainMs: number }[] = []
  // The first round warms both sides up.
  for (let left = runsOnce ? 1 : Number(values.rounds) + 1; left > 0; left--)
    rounds.push({ ownMs: await own(), plainMs: await plain() })
  if (!runsOnce) rounds.shift()
  const ratio = median(rounds.map(({ ownMs, plainMs }) => plainMs / ownMs))

  const ownMs = median(rounds.map(round => round.ownMs))
  console.error(`${name}: ${ratio.toFixed(2)}, ${Math.round(ownMs)} ms`)
  return [name, beside, ratio, ownMs, median(rounds.map(round => round.plainMs))]
}

const results: (string | number)[][] = []
for (const part of chosen) {
  await using setting = new Setting()
  for await (const row of part(setting)) results.push(await measure(row))
}
table([['', 'beside', 'rate ÷ that', 'ms: fnd', 'the other'], ...results])
