/**
 * Parses JSON as Fn's Go server does: only the first value of the text counts, and numbers keep
 * their exact digits. A number that does not round-trip through a double is kept as a
 * `JSON.rawJSON` object. `stringifyExact` writes it back, and any check for a plain number rejects
 * it.
 */

import { FndError } from '../errors.ts'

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
/** The exact parser takes about a microsecond for each value, during which no app is served. */
const exactValuesMax = 150_000

/** A number whose digits a double may not keep, at its first character. */
const inexactNumber = /-0|-?(?:\d{16}|\d+[.eE])/y
const surrogateEscape = /\\u[dD][89a-fA-F]/y

interface Outline {
  /** The index after the object. */
  readonly end: number
  readonly commas: number
  /** Whether `revive` would certainly change nothing. */
  readonly isPlain: boolean
}

/** Undefined if the object at `start` does not end. Throws `FndError` if it is too deep. */
function outlineOf(text: string, start: number): Outline | undefined {
  const matchesAt = (pattern: RegExp, at: number): boolean => {
    pattern.lastIndex = at
    return pattern.test(text)
  }
  let [depth, commas, isInString, isInNumber, isPlain] = [0, 0, false, false, text.isWellFormed()]
  for (let at = start; at < text.length; at++) {
    const char = text[at] ?? ''
    if (isInString) {
      if (char === '"') isInString = false
      else if (char === '\\' && matchesAt(surrogateEscape, at++)) isPlain = false
      continue
    }
    const isNumeric = char === '-' || (char >= '0' && char <= '9')
    if (isNumeric && !isInNumber) isPlain &&= !matchesAt(inexactNumber, at)
    isInNumber = isNumeric
    if (char === '"') isInString = true
    else if (char === ',') commas++
    else if (char === '{' || char === '[') {
      if (++depth > depthMax) throw tooComplex(`it is nested more than ${depthMax} levels deep`)
    } else if ((char === '}' || char === ']') && --depth === 0)
      return { end: at + 1, commas, isPlain }
  }
  return undefined
}

function tooComplex(reason: string): FndError {
  return new FndError('invalid-json', { message: `Invalid JSON: ${reason}` })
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

/**
 * The first JSON object of the text; `null` counts as `{}`, as in Go. Undefined when invalid.
 * Throws `FndError` beyond a limit, which is checked before the text is parsed.
 */
export function parseFirstObject(text: string): Record<string, unknown> | undefined {
  const start = text.search(/[^ \t\r\n]/)
  if (start === -1) return undefined
  if (text[start] !== '{')
    return /^null(?![\w.+-])/.test(text.slice(start, start + 5)) ? {} : undefined
  const outline = outlineOf(text, start)
  if (outline === undefined) return undefined
  const { end, commas, isPlain } = outline
  if (!isPlain && commas > exactValuesMax)
    throw tooComplex(`it has more than ${exactValuesMax} values`)
  try {
    return (isPlain ? JSON.parse : parseExact)(text.slice(start, end))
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
