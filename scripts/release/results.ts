/** Decides which steps of the release check run, and lays out the table of their results. Pure. */
import type { Step } from './steps.ts'

export interface Result {
  readonly hasPassed: boolean
  readonly commit: string
  /** How often the step has run, so that a pass after failures does not hide them. */
  readonly runs: number
  readonly minutes: number
  readonly lines: readonly string[]
}
export type Results = Readonly<Record<string, Result>>

/** Words select steps even if those have passed. Without words, every other step is due. */
export function dueSteps(
  steps: readonly Step[],
  results: Results,
  words: readonly string[],
): Step[] {
  return steps.filter(({ name }) =>
    words.length === 0 ? !results[name]?.hasPassed : words.some(word => name.includes(word)),
  )
}

export function tableOf(steps: readonly Step[], results: Results): string[][] {
  const rows = steps.flatMap(({ name }) => {
    const result = results[name]
    if (result === undefined) return [[name, 'not run']]
    const { hasPassed, commit, runs, minutes, lines } = result
    return [
      [name, hasPassed ? 'passed' : 'FAILED', commit, `${runs}`, `${minutes}`, lines[0] ?? ''],
      ...lines.slice(1).map(line => ['', '', '', '', '', line]),
    ]
  })
  return [['step', 'result', 'commit', 'runs', 'minutes', ''], ...rows]
}
