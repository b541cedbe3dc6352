/** Checks of a command's arguments that apply to every command. */
import { isUtf8 } from 'node:buffer'
import { readFileSync } from 'node:fs'
import { CliError } from '../../base/cli-error.ts'

/** The runtime has put U+FFFD for bytes that are not UTF-8. Only the kernel has the originals. */
export function checkEncoding(argv: readonly string[]): void {
  const at = argv.findIndex(one => one.includes('\ufffd'))
  if (at === -1 || isUtf8(readFileSync('/proc/self/cmdline'))) return
  throw new CliError('usage', `argument ${at + 1} is not valid UTF-8`, {
    hint: 'set the terminal or the script to UTF-8; send other bytes from a file, with -d @file',
  })
}
