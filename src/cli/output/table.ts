import type { Session } from '../session.ts'
import { printable } from './terminal-text.ts'

/** Formats aligned columns under a heading, two spaces apart and without trailing spaces. */
export function formatTable(
  heading: readonly string[],
  rows: readonly (readonly string[])[],
): string {
  const lines = [heading, ...rows].map(row => row.map(printable))
  const widths = heading.map((_, column) =>
    Math.max(...lines.map(line => Bun.stringWidth(line[column] ?? ''))),
  )
  return lines
    .map(line =>
      line
        .map((cell, column) => cell + ' '.repeat((widths[column] ?? 0) - Bun.stringWidth(cell)))
        .join('  ')
        .trimEnd(),
    )
    .join('\n')
}

/** `name  value` lines, values aligned. */
export function formatFields(fields: readonly (readonly [string, string])[]): string {
  const width = Math.max(...fields.map(([name]) => name.length))
  return fields
    .map(([name, value]) => `${printable(name).padEnd(width)}  ${printable(value)}`.trimEnd())
    .join('\n')
}

/** Prints `value` with `--json`, otherwise the table, or `empty` if it has no rows. */
export function printTable(
  session: Session,
  value: unknown,
  heading: readonly string[],
  rows: readonly (readonly string[])[],
  empty: string,
): Promise<void> {
  return session.print(value, () => (rows.length === 0 ? empty : formatTable(heading, rows)))
}
