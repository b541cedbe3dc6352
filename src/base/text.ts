/** Decodes text files in the encodings that editors and shells write. */

/**
 * Decodes UTF-8, or UTF-16 with a byte order mark, and drops the mark. For any other encoding,
 * throws an `Error` that says how to save the file.
 */
export function decodeText(bytes: Uint8Array): string {
  const mark = `${bytes[0]},${bytes[1]}`
  const encoding = mark === '255,254' ? 'utf-16le' : mark === '254,255' ? 'utf-16be' : 'utf-8'
  let text: string
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch (cause) {
    throw new Error('it is not valid UTF-8; save it in that encoding', { cause })
  }
  if (!text.includes('\0')) return text
  throw new Error('it contains NUL characters, like UTF-16 without a BOM; save it as UTF-8')
}

/** Returns `1 call` or `2 calls`. */
export function countOf(count: number, word: string): string {
  return `${count} ${word}${count === 1 ? '' : 's'}`
}
