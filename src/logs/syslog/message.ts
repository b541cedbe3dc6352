/**
 * Formats a line of function output as a syslog message (RFC 5424 or RFC 3164). Pure.
 *
 * `<14>1 2026-01-31T10:00:00.000Z host fn instance call [fnd@32473 app_id="…" … call_id="…"] text`
 *
 * The facility is user, as in Fn; the severity is informational for stdout and error for stderr, as
 * in Docker. The text is passed on byte for byte: RFC 5424 allows any octets if there is no BOM.
 */

import type { NewLine } from '../local/block.ts'
import { isInsideCharacter } from '../local/lines.ts'
import type { LogSource } from '../local/log-line.ts'

/** The fields that all messages of an instance share. */
export interface SyslogSource extends LogSource {
  /** The node's host name; '' if it has none. */
  readonly hostname: string
  readonly instanceId: string
}

/** Formats the header between a message's priority and its text. */
export type SyslogHead = (line: NewLine) => string

/**
 * `octets`: its length precedes each message (RFC 6587 §3.4.1, RFC 5425). `lf`: a line feed ends it
 * (§3.4.2). `datagram`: each message is one, of at most `datagramBytesMax`; a longer line becomes
 * several messages.
 */
export type SyslogFraming = 'octets' | 'lf' | 'datagram'

/**
 * Receivers must accept 480 bytes and should accept 2048 (RFC 5424 §6.1); common ones accept 8 KiB.
 * A datagram larger than the MTU is fragmented.
 */
export const datagramBytesMax = 8192

/** RFC 5612 has this enterprise number for examples; fnd has none of its own. */
const dataId = 'fnd@32473'
const userFacility = 1
const severities = { stdout: 6, stderr: 3 } as const
const hostnameMax = 255
const appNameMax = 48
const procIdMax = 128
const msgIdMax = 32
const tagMax = 32
/** The least room for text in a datagram, however long the header is. */
const pieceBytesMin = 1024

const encoder = new TextEncoder()

export function syslogHead(source: SyslogSource): SyslogHead {
  const { hostname, appId, appName, fnId, fnName, instanceId } = source
  const before = [
    field(hostname, hostnameMax),
    field(fnName, appNameMax),
    field(instanceId, procIdMax),
  ].join(' ')
  const params = { app_id: appId, fn_id: fnId, app: appName, fn: fnName }
  const texts = Object.entries(params).map(([name, value]) => param(name, value))
  const data = `${dataId}${texts.join('')}`
  return ({ callId, timeMs }) => {
    const call = callId === '' ? '' : param('call_id', callId)
    const time = new Date(timeMs).toISOString()
    return `1 ${time} ${before} ${field(callId, msgIdMax)} [${data}${call}]`
  }
}

/** RFC 3164, in local time: `Jan 31 10:00:00 host fn: app="shop" call_id="…"`. */
export function bsdSyslogHead({ hostname, appName, fnName }: SyslogSource): SyslogHead {
  const host = hostname === '' ? '' : `${field(hostname, hostnameMax)} `
  const sender = `${host}${field(fnName, tagMax).replaceAll(':', '_')}:${param('app', appName)}`
  return ({ callId, timeMs }) => {
    const [, month, day = '', , time] = new Date(timeMs).toString().split(' ')
    const call = callId === '' ? '' : param('call_id', callId)
    return `${month} ${day.replace(/^0/, ' ')} ${time} ${sender}${call}`
  }
}

/** One message, or several where the line is longer than a datagram may be. */
export function syslogMessages(
  head: SyslogHead,
  line: NewLine,
  framing: SyslogFraming,
): Uint8Array[] {
  const { stream, bytes } = line
  const text = `<${userFacility * 8 + severities[stream]}>${head(line)}`
  const prefix = encoder.encode(bytes.length === 0 ? text : `${text} `)
  if (framing === 'lf') {
    // A line feed in a name or in the text would begin a message of its own.
    const oneLine = Buffer.concat([prefix, bytes]).toString('latin1').replaceAll('\n', ' ')
    return [Buffer.from(`${oneLine}\n`, 'latin1')]
  }
  if (framing === 'octets') {
    const length = encoder.encode(`${prefix.length + bytes.length} `)
    return [Buffer.concat([length, prefix, bytes])]
  }
  const pieceMax = Math.max(datagramBytesMax - prefix.length, pieceBytesMin)
  return splitUtf8(bytes, pieceMax).map(piece => Buffer.concat([prefix, piece]))
}

/** Splits between characters, or anywhere if not UTF-8. Empty input gives one empty piece. */
function splitUtf8(bytes: Uint8Array, bytesMax: number): Uint8Array[] {
  const found: Uint8Array[] = []
  let start = 0
  while (bytes.length - start > bytesMax) {
    let end = start + bytesMax
    while (end > start + bytesMax - 3 && isInsideCharacter(bytes[end])) end -= 1
    if (isInsideCharacter(bytes[end])) end = start + bytesMax
    found.push(bytes.subarray(start, end))
    start = end
  }
  found.push(bytes.subarray(start))
  return found
}

/** PRINTUSASCII without spaces (§6): other characters become `_`; '' becomes the NILVALUE. */
function field(text: string, max: number): string {
  const printable = [...text].map(char => (/^[!-~]$/.test(char) ? char : '_')).join('')
  return printable === '' ? '-' : printable.slice(0, max)
}

/** §6.3.3: quotes, backslashes and closing brackets are escaped. The value is UTF-8. */
function param(name: string, value: string): string {
  return ` ${name}="${value.toWellFormed().replace(/["\\\]]/g, '\\$&')}"`
}
