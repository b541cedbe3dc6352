/** The pieces of Markdown that the generated pages share. */

/** The text of each `<!-- generated: name -->` region of a page, by name. */
export type Regions = Readonly<Record<string, string>>

/** The cells of a row, by the headings of their columns. */
export type Cells = Readonly<Record<string, string | undefined>>

export function code(text: string | number | boolean): string {
  return `\`${text}\``
}

export function codes(texts: readonly string[] = []): string {
  return texts.map(code).join(', ')
}

/** Makes a sentence of a help text, and appends those of `more` that exist. */
export function sentences(help: string, ...more: readonly (string | undefined)[]): string {
  if (help === '') throw new Error('a definition has an empty description')
  return [`${help.charAt(0).toUpperCase()}${help.slice(1)}.`, ...more].filter(Boolean).join(' ')
}

/** Keeps a placeholder such as `<name>` outside code from being read as HTML. */
function escapeTags(text: string): string {
  return text.replace(/`[^`]*`|</g, found => (found === '<' ? '\\<' : found))
}

/** Wraps at 100 columns, but not inside a link or code. */
export function paragraph(text: string): string {
  const lines: string[] = []
  for (const word of escapeTags(text).match(/(?:\[[^\]]*\]|`[^`]*`|\S)+/g) ?? []) {
    const fits = lines.length > 0 && `${lines.at(-1)} ${word}`.length <= 100
    lines.push(fits ? `${lines.pop()} ${word}` : word)
  }
  return lines.join('\n')
}

/** Leaves out the columns that are empty in every row. */
export function table(rows: readonly Cells[]): string {
  const headings = Object.keys(rows[0] ?? {}).filter(heading => rows.some(row => row[heading]))
  if (headings.length === 0) return ''
  const cellsOf = (row: Cells) =>
    headings.map(heading => escapeTags(row[heading] ?? '').replaceAll('|', '\\|'))
  return [headings, headings.map(() => '---'), ...rows.map(cellsOf)]
    .map(cells => `| ${cells.join(' | ')} |`)
    .join('\n')
}

/** Makes a table of each section of definitions. */
export function tables<Row>(
  sections: Readonly<Record<string, Readonly<Record<string, Row>>>>,
  cellsOf: (name: string, row: Row) => Cells,
): Regions {
  return Object.fromEntries(
    Object.entries(sections).map(([section, rows]) => [
      section,
      table(Object.entries(rows).map(([name, row]) => cellsOf(name, row))),
    ]),
  )
}
