/** Decides which steps of the release check run, and lays out the table of their results. Pure. */
import type { Step } from './steps.ts'

/**
 * A step exits with this code if the machine cannot run it, after it has printed the reason as its
 * last line. Automake's test drivers use the same code for a skipped test.
 */
export const cannotRunCode = 77

export interface Result {
  readonly hasPassed: boolean
  /** This machine lacks something that the step needs, so it has tested nothing. */
  readonly cannotRun?: boolean
  readonly commit: string
  /** How often the step has run, so that a pass after failures does not hide them. */
  readonly runs: number
  readonly minutes: number
  readonly lines: readonly string[]
}
export type Results = Readonly<Record<string, Result>>

/** The contents of results.json. */
export interface ResultsFile {
  readonly version: string
  readonly steps: Results
}

/** A new version begins without results. */
export function resultsOf(file: ResultsFile, version: string): Results {
  return file.version === version ? file.steps : {}
}

/** The log may be lost with its machine, and its last lines have the seed or the failed tests. */
const failureLinesMax = 5

export type Outcome = Pick<Result, 'hasPassed' | 'cannotRun' | 'lines'>

export function outcomeOf(exitCode: number, output: string, logPath: string): Outcome {
  const lines = output.trim().split('\n')
  if (exitCode === cannotRunCode)
    return { hasPassed: false, cannotRun: true, lines: lines.slice(-1) }
  if (exitCode !== 0) {
    const ending = lines.filter(line => line !== '').slice(-failureLinesMax)
    return { hasPassed: false, lines: [`exit code ${exitCode}; see ${logPath}`, ...ending] }
  }
  // The fault runs end with a summary and its details for each size of cluster.
  const summaries = lines.filter(line => /^\d+ nodes(?!, seed)/.test(line))
  return { hasPassed: true, lines: summaries.length > 0 ? summaries : lines.slice(-1) }
}

/** Results are committed, so their paths become relative to the checkout. */
export function withRelativePaths(outcome: Outcome, root: string): Outcome {
  return { ...outcome, lines: outcome.lines.map(line => line.replaceAll(`${root}/`, '')) }
}

/** A step that cannot run here does not block the release, but one that was never tried does. */
export function summaryOf(
  steps: readonly Step[],
  results: Results,
): { readonly hasPassed: boolean; readonly text: string } {
  const passed = steps.filter(({ name }) => results[name]?.hasPassed).length
  const notRun = steps.filter(({ name }) => results[name]?.cannotRun).map(({ name }) => name)
  const rest = notRun.length === 0 ? '' : ` This machine cannot run ${notRun.join(', ')}.`
  return {
    hasPassed: passed + notRun.length === steps.length,
    text: `${passed} of ${steps.length} steps have passed.${rest}`,
  }
}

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
    const { hasPassed, cannotRun, commit, runs, minutes, lines } = result
    const status = cannotRun ? 'not run' : hasPassed ? 'passed' : 'FAILED'
    return [
      [name, status, commit, `${runs}`, `${minutes}`, lines[0] ?? ''],
      ...lines.slice(1).map(line => ['', '', '', '', '', line]),
    ]
  })
  return [['step', 'result', 'commit', 'runs', 'minutes', ''], ...rows]
}
