/** Decodes text in the encodings that editors, shells and HTTP clients write. Pure. */

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

function charsetByMark(bytes: Uint8Array): 'utf-16le' | 'utf-16be' | undefined {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return 'utf-16le'
  return bytes[0] === 0xfe && bytes[1] === 0xff ? 'utf-16be' : undefined
}

/**
 * Decodes UTF-8, or UTF-16 with a byte order mark, and drops the mark. For any other encoding,
 * throws an `Error` that says how to save the file.
 */
export function decodeText(bytes: Uint8Array): string {
  const encoding = charsetByMark(bytes) ?? 'utf-8'
  let text: string
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch (cause) {
    const where = encoding === 'utf-8' ? ` at line ${firstInvalidLine(bytes)}` : ''
    throw new Error(`it is not valid UTF-8${where}; save it in that encoding`, { cause })
  }
  if (!text.includes('\0')) return text
  throw new Error('it contains NUL characters, like UTF-16 without a BOM; save it as UTF-8')
}

/** Turns the line ends CRLF and CR into LF. */
export function withLineFeeds(text: string): string {
  return text.replace(/\r\n?/g, '\n')
}

/** Decodes a file that is only searched, or is another tool's, and so must not be refused. */
export function lenientTextOf(bytes: Uint8Array): string {
  return withLineFeeds(new TextDecoder(charsetByMark(bytes)).decode(bytes))
}

/**
 * Decodes a body in the charset of its content type, or as UTF-8 if that is absent or unknown.
 * Undefined where decoding would lose bytes. The byte order mark of UTF-8 is kept.
 */
export function strictTextOf(bytes: Uint8Array, type: string): string | undefined {
  const charset = /;\s*charset="?([^\s;"]+)/i.exec(type)?.[1] as Bun.Encoding | undefined
  try {
    const isUtf8 = charset === undefined || /^utf-?8$/i.test(charset)
    return (isUtf8 ? utf8 : new TextDecoder(charset, { fatal: true })).decode(bytes)
  } catch (cause) {
    if (cause instanceof RangeError) return strictTextOf(bytes, '')
    if (cause instanceof TypeError) return undefined
    throw cause
  }
}

/**
 * Like `strictTextOf`, but UTF-8 is tried first, because some clients label every text as Latin-1.
 * UTF-16 is recognised by its byte order mark.
 */
export function likelyTextOf(bytes: Uint8Array, type: string): string | undefined {
  const marked = charsetByMark(bytes)
  return strictTextOf(bytes, '') ?? strictTextOf(bytes, marked ? `;charset=${marked}` : type)
}

/** The number of the first line that is not valid UTF-8. */
export function firstInvalidLine(bytes: Uint8Array): number {
  let line = 1
  for (let from = 0, end = bytes.indexOf(10); end !== -1; end = bytes.indexOf(10, from)) {
    if (strictTextOf(bytes.subarray(from, end), '') === undefined) break
    from = end + 1
    line += 1
  }
  return line
}

/** Makes the text one word for a POSIX shell. */
export function shellQuote(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`
}
