/** Parses sizes such as `256MiB`. */

export const mebibyte = 1024 * 1024

/**
 * Returns the size as a whole number of units of `unitBytes`; a plain number already is one.
 * Suffixes are B, KiB, MiB, GiB and TiB, in any case. As in Docker, `256m`, `256Mi` and `256MB` are
 * 256 MiB too. Undefined if the text is invalid or gives a fraction of a unit.
 */
export function parseSize(text: string, unitBytes = 1): number | undefined {
  const match = /^(\d+(?:\.\d+)?)(?: ?(b|[kmgt]i?b?))?$/i.exec(text)
  if (match === null) return undefined
  const prefix = match[2]?.charAt(0).toLowerCase()
  const factor = prefix === undefined ? 1 : 1024 ** 'bkmgt'.indexOf(prefix) / unitBytes
  const units = Number(match[1]) * factor
  return Number.isSafeInteger(units) ? units : undefined
}
