/**
 * Figures by key, as lines of `<key> <figures>`. One text crosses to a thread or a peer at no cost
 * to the event loop, which then parses it in slices.
 */
import { decodeFigures, encodeFigures, type Figures } from './figures.ts'

export function encodeRow(key: string, figures: Figures): string {
  return `${key} ${encodeFigures(figures)}\n`
}

/** Throws `SyntaxError` at a malformed line. */
export function* decodeRows(text: string): Generator<[string, Figures]> {
  for (let at = 0; at < text.length;) {
    const space = text.indexOf(' ', at)
    const end = text.indexOf('\n', at)
    if (space < 0 || end < space) throw new SyntaxError('malformed row')
    yield [text.slice(at, space), decodeFigures(text.slice(space + 1, end))]
    at = end + 1
  }
}

/** A few milliseconds of work. */
const sliceItems = 250

/** Visits all items, and lets the event loop run in between. Ends early if `mayGoOn` says so. */
export async function inSlices<T>(
  items: Iterable<T>,
  visit: (item: T) => void,
  mayGoOn = () => true,
): Promise<void> {
  let count = 0
  for (const item of items) {
    visit(item)
    count += 1
    if (count % sliceItems !== 0) continue
    await new Promise(resolve => setImmediate(resolve))
    if (!mayGoOn()) return
  }
}
