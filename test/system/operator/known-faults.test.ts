/**
 * Shows that the operator finds faults: random steps must lead it to four that 0.8.0 has. Each
 * search takes a few kinds of steps, and looks past the other three faults. Its seed is one that
 * gets there early, so a change of the choices in `steps.ts` may call for another.
 */
import { expect, test } from 'bun:test'
import { binaryOf, releaseOf } from '../upgrade/releases.ts'
import type { Action } from './actions.ts'
import type { Difference } from './compare.ts'
import { explore } from './explore.ts'
import type { Workload } from './steps.ts'

interface Search {
  readonly fault: string
  readonly workload: Workload
  readonly seed: number
  readonly only: readonly string[]
  /** Whether a difference belongs to this fault. */
  readonly counts: (difference: Difference, action: Action) => boolean
  /** What the steps and the report of the failure must show. */
  readonly steps: RegExp
  readonly report: RegExp
}

const isRollback = (action: Action) => action.kind === 'rollback' && action.target === 'app'

const searches: readonly Search[] = [
  {
    fault: 'a deploy exits with 0 although its job has seen the old files',
    workload: 'compose',
    seed: 235,
    only: ['repeat', 'broken', 'restart'],
    counts: ({ subject }, action) => subject === 'job' && !('flaw' in action),
    steps: /"flaw":"job".*"restart".*"edit":"none"[^{]*$/,
    report: /^the files of each job.*\(exit code 0 /s,
  },
  {
    fault: 'the rollback of a failed deploy leaves its files online',
    workload: 'compose',
    seed: 14,
    only: ['deploy', 'broken', 'rollback'],
    counts: ({ subject }, action) => subject === 'files' && isRollback(action),
    steps: /"flaw":"job"[^{]*{"kind":"rollback"[^{]*$/,
    report: /the version of the folder in web.*\(exit code 0 /s,
  },
  {
    fault: 'a rollback after an early failure undoes a good release',
    workload: 'processes',
    seed: 188,
    only: ['deploy', 'broken', 'rollback'],
    counts: ({ subject }, action) => subject === 'missing' && isRollback(action),
    steps: /"flaw":"(build|secret)"[^{]*{"kind":"rollback"[^{]*$/,
    report: /^no process of web runs with.*rolled back/s,
  },
  {
    fault: 'an undrained server starts no web service by itself',
    workload: 'processes',
    seed: 16,
    only: ['drain', 'kill', 'values', 'restart'],
    counts: () => true,
    steps: /"drain"/,
    report: /^no process of web runs/,
  },
]

test.each(searches.map(search => [search.fault, search] as const))(
  'in 0.8.0, the operator finds that %s',
  async (_, { workload, seed, only, counts, steps, report }) => {
    const failure = await explore({
      setup: { workload, nodes: 1 },
      program: await binaryOf(releaseOf('d661c39')),
      seed,
      only,
      steps: 40,
      shrinkMs: 0,
      patienceMs: 15_000,
      ignores: (difference, action) => !counts(difference, action),
    })
    expect(JSON.stringify(failure?.steps)).toMatch(steps)
    expect(failure?.report).toMatch(report)
  },
  400_000,
)
