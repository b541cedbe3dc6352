/**
 * Parses JSON as Fn's Go server does: only the first value of the text counts, and numbers keep
 * their exact digits. A number that does not round-trip through a double is kept as a
 * `JSON.rawJSON` object. `stringifyExact` writes it back, and any check for a plain number rejects
 * it.
 */

/** JSON source text access, which the standard library's types do not declare yet. */
interface ExactJson {
  parse(
    text: string,
    reviver: (key: string, value: unknown, context: { readonly source?: string }) => unknown,
  ): unknown
  rawJSON(text: string): object
  isRawJSON(value: unknown): boolean
}

const exact = JSON as unknown as ExactJson

/** Deeper values are rejected, because recursing over them would overflow the stack. */
const depthMax = 500

/** Index after the first value when it is an object, or undefined when there is none. */
function objectEnd(text: string, start: number): number | undefined {
  let depth = 0
  let isInString = false
  for (let at = start; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (isInString) {
      if (code === 0x5c /* \ */) at++
      else if (code === 0x22 /* " */) isInString = false
      continue
    }
    if (code === 0x22) isInString = true
    else if (code === 0x7b /* { */ || code === 0x5b /* [ */) {
      depth++
      if (depth > depthMax) return undefined
    } else if (code === 0x7d /* } */ || code === 0x5d /* ] */) {
      depth--
      if (depth === 0) return at + 1
    }
  }
  return undefined
}

function revive(_key: string, value: unknown, context: { readonly source?: string }): unknown {
  if (typeof value === 'number') {
    const { source } = context
    return source === undefined || String(value) === source ? value : exact.rawJSON(source)
  }
  // Go replaces lone surrogates too; SQLite and environments could not hold them.
  if (typeof value === 'string') return value.toWellFormed()
  return value
}

/** Whether `revive` would leave the value unchanged, and it is within the depth limit. */
function isPlain(value: unknown, depthLeft: number): boolean {
  if (typeof value === 'string') return value.isWellFormed()
  if (typeof value !== 'object' || value === null) return typeof value !== 'number'
  if (depthLeft === 0) return false
  const fields = value as Readonly<Record<string, unknown>>
  for (const key in fields) if (!isPlain(fields[key], depthLeft - 1)) return false
  return true
}

/**
 * The fast path: the exact parser is several times slower. Returns undefined unless the text is a
 * single value for which both parsers certainly give the same result.
 */
function parsePlain(text: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(text)
    return isPlain(value, depthMax) ? (value as Record<string, unknown>) : undefined
  } catch (error) {
    // The text is too deep or is not a single value. The exact parser decides.
    if (error instanceof SyntaxError || error instanceof RangeError) return undefined
    throw error
  }
}

/** The first JSON object of the text; `null` counts as `{}`, as in Go. Undefined when invalid. */
export function parseFirstObject(text: string): Record<string, unknown> | undefined {
  const start = text.search(/[^ \t\r\n]/)
  if (start === -1) return undefined
  if (text[start] !== '{')
    return /^null(?![\w.+-])/.test(text.slice(start, start + 5)) ? {} : undefined
  const plain = parsePlain(text)
  if (plain !== undefined) return plain
  const end = objectEnd(text, start)
  if (end === undefined) return undefined
  try {
    return exact.parse(text.slice(start, end), revive) as Record<string, unknown>
  } catch (error) {
    if (error instanceof SyntaxError) return undefined
    throw error
  }
}

/** Like `JSON.parse`, but undefined if the text is not JSON. */
export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (cause) {
    if (cause instanceof SyntaxError) return undefined
    throw cause
  }
}

/** Parses a whole text that `stringifyExact` wrote. */
export function parseExact(text: string): unknown {
  return exact.parse(text, revive)
}

/** Whether the parser kept this number as its digits. */
export function isExactNumber(value: unknown): boolean {
  return exact.isRawJSON(value)
}

/** Writes compact JSON in which numbers keep the digits that the client sent. */
export function stringifyExact(value: unknown): string {
  return JSON.stringify(value)
}
