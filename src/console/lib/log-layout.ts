/** Computes where wrapped log lines are, so that only the visible ones need elements. Pure. */
import { plainText } from '../../cli/output/terminal-text.ts'

/** The line height of `.log-lines` in the styles. */
export const rowPx = 18
/** The vertical padding of `.line`. */
const paddingPx = 4
const shownMax = 2000

export interface Geometry {
  /** The characters that fit in a row. */
  readonly columns: number
  /** On a phone, the time and the function have a row of their own. */
  readonly headRows: number
}

export function shownText(text: string): string {
  const cut = text.length > shownMax ? `${text.slice(0, shownMax)}…` : text
  return cut.replace(/\r?\n$/, '').replaceAll('\t', '    ')
}

/** In columns. It is an estimate for East Asian characters and emoji, which are wider. */
export function widthOf(text: string): number {
  const shown = shownText(text)
  if (!/[^ -~]/.test(shown)) return shown.length
  return plainText(shown).replace(/[\u2e80-\ud7a3\uff00-\uff60]/g, '..').length
}

/** The top of each line in pixels, followed by the bottom of the last. */
export function offsetsOf(widths: readonly number[], { columns, headRows }: Geometry): Uint32Array {
  const offsets = new Uint32Array(widths.length + 1)
  let bottom = 0
  widths.forEach((width, at) => {
    bottom += (headRows + Math.max(1, Math.ceil(width / columns))) * rowPx + paddingPx
    offsets[at + 1] = bottom
  })
  return offsets
}

/** The index of the line at this height, or of the nearest one. */
export function lineAt(offsets: Uint32Array, px: number): number {
  let [low, high] = [0, offsets.length - 2]
  while (low < high) {
    const middle = Math.ceil((low + high) / 2)
    if ((offsets[middle] ?? 0) <= px) low = middle
    else high = middle - 1
  }
  return low
}

/** How far the line at `px` has moved, after `dropped` lines were removed or the width changed. */
export function shiftOf(
  before: Uint32Array,
  after: Uint32Array,
  dropped: number,
  px: number,
): number {
  const at = lineAt(before, px)
  return (after[at - dropped] ?? 0) - (before[at] ?? 0)
}
