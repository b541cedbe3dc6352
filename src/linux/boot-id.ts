import { readFileSync } from 'node:fs'
import { isSystemError } from './errors.ts'

/** The kernel draws it anew at each boot. Undefined if /proc hides it. */
export function readBootId(): string | undefined {
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
