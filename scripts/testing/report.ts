/** The text that a run prints. Pure. */
import type { Counts, Outcome } from './job.ts'

export interface StepReport extends Counts {
  readonly name: string
  readonly seconds: number
  readonly budgetSeconds?: number | undefined
}

export function formatOutcome(name: string, outcome: Outcome): string {
  const { passed, failed, output, summary, seconds, cpuSeconds } = outcome
  const time = `${seconds.toFixed(1)} s (${cpuSeconds.toFixed(1)} s CPU)`
  if (failed === 0) return `ok    ${name}: ${summary ?? `${passed} passed`}, ${time}`
  return `\nFAIL  ${name}: ${passed} passed, ${failed} failed, ${time}\n${output}\n`
}

/** The failed assertions, which are repeated at the end of a long log. */
export function formatFailure(name: string, { output }: Outcome): string {
  const lines = output.match(/^(\(fail\)|error:|Expected|Received|WRONG |FAIL |[+-] ).*/gm) ?? []
  return [`\nFailed: ${name}`, ...lines.slice(0, 12)].join('\n')
}

function formatMinutes(seconds: number): string {
  const whole = Math.round(seconds)
  return `${Math.floor(whole / 60)}:${String(whole % 60).padStart(2, '0')}`
}

export function formatSteps(steps: readonly StepReport[]): string {
  const row = (name: string, ...cells: readonly (string | number)[]) =>
    name.padEnd(24) + cells.map(cell => String(cell).padStart(8)).join('')
  const rows = steps.map(({ name, passed, failed, seconds, budgetSeconds }) => {
    const line = row(name, passed, failed, formatMinutes(seconds))
    if (budgetSeconds === undefined) return line
    const warning = Math.round(seconds) > budgetSeconds ? '  warning: over budget' : ''
    return line + formatMinutes(budgetSeconds).padStart(8) + warning
  })
  return [row('step', 'passed', 'failed', 'time', 'budget'), ...rows].join('\n')
}
