/** The wire format of log lines between nodes: one JSON array per line. Pure. */

import { FndError } from '../../base/errors.ts'
import { tryParseJson } from '../../base/parse/json-text.ts'
import type { LogLine } from '../local/log-line.ts'

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
/** A line of output is at most 64 KiB, and JSON escapes some characters with six bytes. */
const lineBytesMax = 1024 * 1024
const newline = 10

function textOf(line: LogLine): string {
  const { number, timeMs, stream, callId, text, appId, appName, fnId, fnName } = line
  const isError = stream === 'stderr' ? 1 : 0
  const fields = [number, timeMs, isError, callId, text, appId, appName, fnId, fnName]
  return `${JSON.stringify([...fields, line.process ?? '', line.version ?? 0])}\n`
}

export function encodeLines(lines: readonly LogLine[]): Uint8Array {
  return encoder.encode(lines.map(textOf).join(''))
}

/** Throws `FndError`. */
export function decodeLines(bytes: Uint8Array): LogLine[] {
  const texts = decoder.decode(bytes).split('\n')
  return texts.filter(text => text !== '').map(parseLine)
}

function parseLine(text: string): LogLine {
  const [number, timeMs, isError, callId, output, ...names] = parseArray(text)
  const [process = '', version = 0] = names.slice(4)
  const isLine =
    Number.isSafeInteger(number) &&
    Number.isSafeInteger(timeMs) &&
    Math.abs(timeMs as number) <= 8.64e15 &&
    typeof callId === 'string' &&
    typeof output === 'string' &&
    typeof process === 'string' &&
    Number.isSafeInteger(version) &&
    names.slice(0, 4).every(name => typeof name === 'string')
  if (!isLine) throw malformedError()
  const [appId = '', appName = '', fnId = '', fnName = ''] = names as string[]
  return {
    number: number as number,
    timeMs: timeMs as number,
    callId,
    appId,
    appName,
    fnId,
    fnName,
    process: process || undefined,
    version: (version as number) || undefined,
    stream: isError === 1 ? 'stderr' : 'stdout',
    text: output,
  }
}

function parseArray(text: string): readonly unknown[] {
  const value = tryParseJson(text)
  return Array.isArray(value) ? value : []
}

function malformedError(): FndError {
  return new FndError('peer-outcome-unknown', { detail: 'malformed log lines' })
}

/** Yields the lines of a stream in batches as they arrive, empty batches too. Throws `FndError`. */
export async function* linesFrom(body: AsyncIterable<Uint8Array>): AsyncGenerator<LogLine[]> {
  let rest: Uint8Array = new Uint8Array(0)
  for await (const chunk of body) {
    const end = chunk.lastIndexOf(newline) + 1
    if (end === 0) {
      rest = Buffer.concat([rest, chunk])
      if (rest.length > lineBytesMax) throw malformedError()
      continue
    }
    const lines = decodeLines(Buffer.concat([rest, chunk.subarray(0, end)]))
    rest = chunk.slice(end)
    yield lines
  }
}
