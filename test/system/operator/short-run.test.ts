/**
 * A short run of the random operator. Its seeds are fixed, so that a commit fails only for what it
 * has changed. `npm run operator` takes the commit's seed, and many more steps.
 */
import { expect, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { describeFailure, type ExploreOptions, explore } from './explore.ts'

test.concurrent.each([
  ['compose', 1, 656],
  ['processes', 3, 1037],
] as const)(
  'a workload of %s on %d nodes ends each step in the promised state',
  async (workload, nodes, seed) => {
    const setup = { workload, nodes }
    const options: ExploreOptions = { setup, program: binary, seed, steps: 14, shrinkMs: 0 }
    const failure = await explore(options)
    expect(failure && describeFailure(options, failure)).toBeUndefined()
  },
  600_000,
)
