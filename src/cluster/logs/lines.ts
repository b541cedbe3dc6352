/** The wire format of log lines between nodes: one JSON array per line. Pure. */
import { FndError } from '../../base/errors.ts'
import type { LogLine } from '../../exec/logs/call-log.ts'

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
/** A line of output is at most 64 KiB, and JSON escapes some characters with six bytes. */
const lineBytesMax = 1024 * 1024
const newline = 10

function textOf({ number, timeMs, stream, callId, text }: LogLine): string {
  return `${JSON.stringify([number, timeMs, stream === 'stderr' ? 1 : 0, callId, text])}\n`
}

export function encodeLines(lines: readonly LogLine[]): Uint8Array {
  return encoder.encode(lines.map(textOf).join(''))
}

/** Encodes as many of the newest lines as fit, and says whether any were left out. */
export function encodeNewest(
  lines: readonly LogLine[],
  bytesMax: number,
): { readonly bytes: Uint8Array; readonly isCut: boolean } {
  const bytes = encodeLines(lines)
  if (bytes.length <= bytesMax) return { bytes, isCut: false }
  const from = bytes.indexOf(newline, bytes.length - bytesMax - 1) + 1
  return { bytes: bytes.subarray(from), isCut: true }
}

/** Throws `FndError`. */
export function decodeLines(bytes: Uint8Array, fnId: string): LogLine[] {
  const texts = decoder.decode(bytes).split('\n')
  return texts.filter(text => text !== '').map(text => parseLine(text, fnId))
}

function parseLine(text: string, fnId: string): LogLine {
  const [number, timeMs, isError, callId, output] = parseArray(text)
  const isLine =
    Number.isSafeInteger(number) &&
    Number.isSafeInteger(timeMs) &&
    Math.abs(timeMs as number) <= 8.64e15 &&
    typeof callId === 'string' &&
    typeof output === 'string'
  if (!isLine) throw malformedError()
  return {
    number: number as number,
    timeMs: timeMs as number,
    callId,
    fnId,
    stream: isError === 1 ? 'stderr' : 'stdout',
    text: output,
  }
}

function parseArray(text: string): readonly unknown[] {
  try {
    const value: unknown = JSON.parse(text)
    return Array.isArray(value) ? value : []
  } catch (cause) {
    if (cause instanceof SyntaxError) return []
    throw cause
  }
}

function malformedError(): FndError {
  return new FndError('peer-outcome-unknown', { detail: 'malformed log lines' })
}

/** Yields the lines of a stream in batches as they arrive, empty batches too. Throws `FndError`. */
export async function* linesFrom(
  body: AsyncIterable<Uint8Array>,
  fnId: string,
): AsyncGenerator<LogLine[]> {
  let rest: Uint8Array = new Uint8Array(0)
  for await (const chunk of body) {
    const end = chunk.lastIndexOf(newline) + 1
    if (end === 0) {
      rest = Buffer.concat([rest, chunk])
      if (rest.length > lineBytesMax) throw malformedError()
      continue
    }
    const lines = decodeLines(Buffer.concat([rest, chunk.subarray(0, end)]), fnId)
    rest = chunk.slice(end)
    yield lines
  }
}
