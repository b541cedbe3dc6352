/** Refuses scripts that Linux would not execute, with a better reason than ENOEXEC or ENOENT. */
import { closeSync, openSync, readSync } from 'node:fs'
import { extname } from 'node:path'
import { CliError } from './failure.ts'

/** Linux reads no more of a `#!` line. */
const lineBytesMax = 256

function startOf(path: string): string {
  const bytes = Buffer.alloc(lineBytesMax)
  const fd = openSync(path, 'r')
  const start = bytes.toString('latin1', 0, readSync(fd, bytes))
  closeSync(fd)
  return start
}

/** JavaScript without a file ending, such as `bin/www` of Express. */
export function isNodeScript(path: string): boolean {
  return extname(path) === '' && /^#!.*\b(?:node|bun)\b/.test(startOf(path))
}

export function checkExecutable(path: string): void {
  const start = startOf(path)
  const refusal = (what: string, hint: string) =>
    new CliError('failed', `${path} ${what}`, { hint })
  if (/^(?:\xef\xbb\xbf|\xff\xfe|\xfe\xff)/.test(start)) {
    throw refusal('begins with a byte order mark', 'save it as UTF-8 without one')
  }
  if (/^#![^\n]*\r/.test(start)) {
    throw refusal('has Windows line endings (CRLF)', 'save it with LF line endings')
  }
  if (!start.startsWith('#!') && !start.includes('\0')) {
    throw refusal('has no #! line', 'begin it with its interpreter, such as #!/usr/bin/env python3')
  }
}
