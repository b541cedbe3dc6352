/**
 * The parts of benchmarks.md that the benchmarks write. Pure.
 *
 * A part lies between `<!-- bench:hot --rounds 5; tables 0,-1 -->` and `<!-- end -->`. The numbers
 * select among the tables that the benchmark prints, and a negative one counts from the last.
 */

export type Table = readonly (readonly string[])[]

export interface Part {
  readonly name: string
  readonly flags: readonly string[]
  readonly tableIndexes: readonly number[]
  /** The whole part, with its markers. */
  readonly text: string
}

const partPattern = /^<!-- bench:([^;\n]+); tables ([-\d,]+) -->$.*?^<!-- end -->$/gms

export function partsOf(page: string): Part[] {
  return [...page.matchAll(partPattern)].map(([text, command = '', indexes = '']) => {
    const [name = '', ...flags] = command.split(' ')
    return { name, flags, tableIndexes: indexes.split(',').map(Number), text }
  })
}

export function commandOf({ name, flags }: Part): string[] {
  return ['npm', 'run', 'bench', '--', name, ...flags]
}

function markdownOf([head = [], ...rows]: Table): string {
  const line = (row: readonly string[]): string =>
    `| ${head.map((_, at) => row[at]?.trim() ?? '').join(' | ')} |`.replaceAll('|  ', '| ')
  return [line(head), `|${'---|'.repeat(head.length)}`, ...rows.map(line)].join('\n')
}

/** Returns the page with the results of one run in place of the part's former ones. */
export function withResults(
  page: string,
  part: Part,
  printed: readonly Table[],
  commit: string,
): string {
  const tables = part.tableIndexes.map(index => {
    const table = printed.at(index)
    if (table === undefined) throw new Error(`${part.name} printed no table ${index}`)
    return markdownOf(table)
  })
  const [marker] = part.text.split('\n')
  const source = `Measured at commit ${commit} with\n\`${commandOf(part).join(' ')}\`.`
  return page.replace(part.text, () => [marker, ...tables, source, '<!-- end -->'].join('\n\n'))
}
