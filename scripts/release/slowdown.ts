/** Decides whether a benchmark has become slower, by more than its runs differ from each other. */
import type { Figure } from '../../bench/figures.ts'
import { median } from '../../bench/fnd.ts'

export interface Comparison {
  readonly isSlower: boolean
  readonly text: string
}

const spread = (values: readonly number[]): number => Math.max(...values) - Math.min(...values)

function describe(values: readonly number[]): string {
  const range = `${Math.min(...values).toFixed(2)} to ${Math.max(...values).toFixed(2)}`
  return `${median(values).toFixed(2)} (${range})`
}

/**
 * Compares one figure of several runs. The noise is the wider range of the two sides' runs, and
 * the side of the figure's target says which direction is better.
 */
export function compare(current: readonly Figure[], previous: readonly Figure[]): Comparison {
  const [figure] = current
  if (figure === undefined || previous.length !== current.length) {
    throw new Error('both builds must report the figure in every run')
  }
  const now = current.map(({ value }) => value)
  const before = previous.map(({ value }) => value)
  if (![...now, ...before].every(Number.isFinite)) throw new Error(`${figure.name} has no value`)
  const growth = median(now) - median(before)
  const loss = figure.isLowerBetter || figure.targetMax !== undefined ? growth : -growth
  const name = `${figure.name} ${figure.unit}`.trim()
  return {
    isSlower: loss > Math.max(spread(now), spread(before)),
    text: `${name}: ${describe(now)}, last release ${describe(before)}`,
  }
}

/** Compares the median of one figure's runs with its own target. */
export function compareWithTarget(runs: readonly Figure[]): Comparison {
  const [figure] = runs
  const target = figure?.targetMin ?? figure?.targetMax
  if (figure === undefined || target === undefined) throw new Error('the figure has no target')
  const values = runs.map(({ value }) => value)
  if (!values.every(Number.isFinite)) throw new Error(`${figure.name} has no value`)
  return {
    isSlower: figure.targetMin === undefined ? median(values) > target : median(values) < target,
    text: `${figure.name} ${figure.unit}: ${describe(values)}, target ${target}`,
  }
}
