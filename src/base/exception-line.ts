/** Reduces an exception to the one line that is kept with a failed call. Pure. */

const lengthMax = 200
/** No more of a text is looked at. */
export const scannedLengthMax = 1024

/** The first line that is not blank, without colours and control characters. */
export function exceptionLine(
  text: string,
  stripAnsi: (text: string) => string = Bun.stripANSI,
): string | undefined {
  const start = stripAnsi(text.slice(0, scannedLengthMax)).trim()
  // Messages of validators and ORMs often begin with a line break, or are indented JSON.
  const isOpening = /^(?:\w+:)?[ [{]*[\r\n]/.test(start)
  const first = isOpening ? start : (start.split(/[\r\n]/, 1)[0] ?? '')
  const line = first.replace(/[\s\p{Cc}]+/gu, ' ').trim()
  const cut = line.length > lengthMax ? `${line.slice(0, lengthMax - 1)}…` : line
  return cut.toWellFormed() || undefined
}
