/** Settings for function logs on disk, and for the access log. */
import { isAbsolute } from 'node:path'
import { parseDuration } from '../base/parse/duration.ts'
import { mebibyte } from '../base/parse/size.ts'
import type { Reader } from './reader.ts'

export interface LogsConfig {
  /** `bytesMax` is 0 if function logs are kept only in memory. */
  readonly disk: { readonly bytesMax: number; readonly ageMsMax: number }
  /** `stdout`, `file` for the one in the data directory, or an absolute path; undefined if off. */
  readonly access: string | undefined
}

export function readLogs(read: Reader): LogsConfig {
  const bytesMax = read.size('FND_LOG_DISK_BYTES')
  if (bytesMax > 0 && bytesMax < mebibyte) {
    read.errors.push(
      `FND_LOG_DISK_BYTES: ${bytesMax} bytes are too few; give at least 1MiB, or 0 to turn it off`,
    )
  }
  const retention = read.text('FND_LOG_RETENTION')
  // A plain 30 is more likely meant as days than as seconds, and would delete the history.
  const ageMsMax = /^0$|[a-z]$/.test(retention) ? parseDuration(retention) : undefined
  if (ageMsMax === undefined) {
    read.errors.push(`FND_LOG_RETENTION: "${retention}" is not a duration such as 12h or 30d, or 0`)
  }
  const disk = { bytesMax: ageMsMax === 0 ? 0 : bytesMax, ageMsMax: ageMsMax ?? 0 }
  return { disk, access: readAccess(read) }
}

function readAccess(read: Reader): string | undefined {
  const text = read.text('FND_ACCESS_LOG')
  if (/^(0|false|off)$/i.test(text)) return undefined
  if (/^(1|true|on)$/i.test(text)) return 'file'
  if (text === 'stdout' || text === '/dev/stdout') return 'stdout'
  if (isAbsolute(text)) return text
  read.errors.push(`FND_ACCESS_LOG: "${text}" is not on, off, stdout or an absolute path`)
  return undefined
}
