/** Reads the body of a call from text, a file or a pipe, and detects its content type. */

import { createReadStream, fstatSync, statSync } from 'node:fs'
import { Readable } from 'node:stream'
import { CliError } from '../base/cli-error.ts'
import { tryParseJson } from '../base/parse/json-text.ts'
import type { Session } from './session.ts'

/** Files and pipes are streamed, so they may have any size. */
export function bodyFrom(session: Session, data: string | undefined): Bun.BodyInit | undefined {
  if (data === undefined && session.terminal.isInTty) return undefined
  if (data === undefined ? hasPipedInput() : data === '-' || data === '@-') {
    return Readable.toWeb(process.stdin) as unknown as ReadableStream
  }
  if (data === undefined) return undefined
  if (!data.startsWith('@')) return data
  const file = data.slice(1)
  const stat = statSync(file, { throwIfNoEntry: false })
  // A shell's `<(…)` is a named pipe, and /dev/null is a device.
  if (stat === undefined || !(stat.isFile() || stat.isFIFO() || stat.isCharacterDevice())) {
    throw new CliError('usage', `-d: there is no file ${file}`)
  }
  return Readable.toWeb(createReadStream(file)) as unknown as ReadableStream
}

/** Under cron or a service manager standard input is /dev/null, a device: nothing to send. */
function hasPipedInput(): boolean {
  const stat = fstatSync(0)
  return stat.isFIFO() || stat.isFile() || stat.isSocket()
}

export interface TypedBody {
  readonly body: Bun.BodyInit | undefined
  readonly type: string
}

const textType = 'text/plain'
const bytesType = 'application/octet-stream'
const jsonType = 'application/json'

/** A file's type follows from its name. Other bodies are JSON if they look like it, else text. */
export async function detectContentType(
  body: Bun.BodyInit | undefined,
  data: string | undefined,
): Promise<TypedBody> {
  if (typeof body === 'string') return { body, type: isJson(body) ? jsonType : textType }
  if (!(body instanceof ReadableStream)) return { body, type: textType }
  const reader = (body as ReadableStream<Uint8Array>).getReader()
  const first = await reader.read()
  const whole = async function* () {
    for (let next = first; !next.done; next = await reader.read()) yield next.value
  }
  const stream = Readable.toWeb(Readable.from(whole())) as unknown as ReadableStream
  return { body: stream, type: typeOf(Buffer.from(first.value?.subarray(0, 65_536) ?? []), data) }
}

/** Charsets by byte order mark. PowerShell's `>` writes UTF-16. */
const charsets: Readonly<Record<string, Bun.Encoding>> = { fffe: 'utf-16le', feff: 'utf-16be' }

function typeOf(start: Buffer, data: string | undefined): string {
  const charset = charsets[start.toString('hex', 0, 2)]
  const parameter = charset === undefined ? '' : `; charset=${charset}`
  const text = startText(start, charset)
  if (data?.startsWith('@') && /\.\w+$/.test(data)) {
    const type = Bun.file(data.slice(1)).type.replace(/;.*/, '')
    if (text !== undefined) return (type === bytesType ? textType : type) + parameter
    return type === jsonType || type.startsWith('text/') ? `${type}; charset=windows-1252` : type
  }
  if (text === undefined)
    return isLegacyJson(start) ? `${jsonType}; charset=windows-1252` : bytesType
  return (/^\s*[{[]/.test(text) ? jsonType : textType) + parameter
}

/** Returns undefined if the bytes are not valid in the charset. */
function startText(start: Buffer, charset: Bun.Encoding | undefined): string | undefined {
  try {
    return new TextDecoder(charset, { fatal: true }).decode(start, { stream: true })
  } catch (cause) {
    if (!(cause instanceof TypeError)) throw cause
    return undefined
  }
}

/** Detects JSON in a single-byte encoding. Unlike binary data, it has no control characters. */
function isLegacyJson(start: Buffer): boolean {
  const text = start.toString('latin1')
  return /^\s*[{[]\s*["{[]/.test(text) && !/[^\t\n\r -\xff]/.test(text)
}

function isJson(text: string): boolean {
  if (!/^\s*[{[]/.test(text)) return false
  return tryParseJson(text) !== undefined
}
