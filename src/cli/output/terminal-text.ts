/** Makes the text of users and functions safe to print on a terminal. Pure. */

/** Replaces control characters, so that a server or function cannot send terminal escapes. */
export function printable(text: string): string {
  return text.replace(/[^\t\P{Cc}]/gu, '\ufffd')
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: it matches CSI and OSC sequences.
const escapes = /(\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\))/

/**
 * Removes escape sequences, and replaces other control characters except tabs and line breaks.
 * Colours that are kept end with their line.
 */
export function plainText(text: string, keepsColours = false): string {
  return text
    .split('\n')
    .map(line => plainLine(line.replace(/\r$/, ''), keepsColours))
    .join('\n')
}

function plainLine(line: string, keepsColours: boolean): string {
  const parts = line.split(escapes).map((part, at) => {
    if (at % 2 === 0) return printable(part)
    return keepsColours && /^.\[[\d;:]*m$/.test(part) ? part : ''
  })
  const shown = parts.join('')
  return shown.includes('\x1b') ? `${shown}\x1b[0m` : shown
}
