/** The results of `fnd doctor`. */
import type { Warning } from '../model/warnings/health.ts'

export interface Check {
  readonly name: string
  readonly status: 'ok' | 'warn' | 'fail'
  readonly note: string
  /** The suggested remedy. */
  readonly hint?: string | undefined
}

/** Problems that still leave time to act. All others fail their check. */
const earlyCodes = ['disk-low', 'certificate-expiring']

/** One check for each problem, or one that passes with `note`. */
export function checksOf(name: string, problems: readonly Warning[], note: string): Check[] {
  if (problems.length === 0) return [{ name, status: 'ok', note }]
  return problems.map(({ code, message, hint }) => ({
    name,
    status: earlyCodes.includes(code) ? 'warn' : 'fail',
    note: message,
    hint,
  }))
}
