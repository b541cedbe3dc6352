/** The README's summary of the tables that `npm run bench -- record` writes. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { partsOf } from '../../bench/page.ts'
import { type Regions, table } from './markdown.ts'

export const benchmarksPath = 'docs/internals/benchmarks.md'

/**
 * The lowest and highest figure of a column in the matching rows, from the first table of the
 * benchmark whose command begins with `command`.
 */
export function rangeIn(page: string, command: string, rows: RegExp, column: string): string {
  const part = partsOf(page).find(({ name, flags }) =>
    `${[name, ...flags].join(' ')} `.startsWith(`${command} `),
  )
  const lines = /^\|.*?(?=\n\n)/ms.exec(part?.text ?? '')?.[0].split('\n') ?? []
  const cellsOf = (line: string): string[] => line.split('|').map(cell => cell.trim())
  const [head = '', , ...body] = lines
  const at = cellsOf(head).indexOf(column)
  const cells = body.filter(line => rows.test(line)).map(line => cellsOf(line)[at])
  const figures = cells.filter(cell => cell !== '-').map(Number)
  if (figures.length === 0 || figures.some(Number.isNaN))
    throw new Error(`${benchmarksPath} has no figures "${column}" for ${rows} in ${command}`)
  const ends = [Math.min(...figures), Math.max(...figures)].map(figure => figure.toFixed(2))
  return [...new Set(ends)].join(' to ')
}

export function renderBenchmarks(): Regions {
  const page = readFileSync(join(import.meta.dir, '../..', benchmarksPath), 'utf8')
  const range = (command: string, rows: RegExp, column = 'measured'): string =>
    rangeIn(page, command, rows, column)
  const warm = (baseline: string): string => range('hot', /fetch handler/, `÷ nginx + ${baseline}`)
  const cold = (rows: RegExp): string => range('cold', rows, '× bare')
  const queue = (rows: RegExp): string => range('queue --parts cluster', rows)
  const rabbit = "RabbitMQ's quorum queue"
  const rows = [
    [
      'HTTPS requests to an app',
      'nginx as a proxy',
      `${range('https', /^(?!.*static)/, '÷ nginx')} times the rate`,
    ],
    [
      'warm calls of a `fetch` handler',
      'the same code on Bun behind nginx',
      `${warm('Bun')} times the rate, and ${warm('Node')} times that of Node`,
    ],
    [
      "a function's cold start",
      'its bare runtime',
      `${cold(/fnd with spares/)} times as long with a spare runtime (the default), ` +
        `and ${cold(/fnd without spares/)} without`,
    ],
    [
      'queries between two containers of a node',
      'plain Docker',
      `${range('direct', /of plain Docker/)} times the rate`,
    ],
    ['accepted queued calls', rabbit, `${queue(/accepted, \d+ client/)} times the rate`],
    ['completed queued calls', rabbit, `${queue(/run and recorded|new cluster/)} times the rate`],
    ['Redis reads', '`redis-server`', `${range('redis', /GET\/s/)} times the rate`],
    [
      'Redis writes',
      '`redis-server`',
      `${range('redis', /SET\/s \|/)} times the rate, ` +
        `or ${range('redis', /WAITAOF/)} if it also waits for a replica's disk`,
    ],
  ]
  const cells = rows.map(([subject, baseline, result]) => ({
    subject,
    'compared with': baseline,
    "fnd's result": result,
  }))
  return { benchmarks: table(cells) }
}
