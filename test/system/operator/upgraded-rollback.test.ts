import { expect, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { binaryOf, releaseOf } from '../upgrade/releases.ts'
import { replay } from './explore.ts'
import type { Step } from './steps.ts'

/** That deploy only stores the annotation `unapplied-modes`. */
test('an unchanged deploy after the upgrade from 0.8.0 counts for a rollback', async () => {
  const steps: Step[] = [
    { kind: 'deploy', edit: 'port' },
    { kind: 'upgrade' },
    { kind: 'deploy', edit: 'none' },
    { kind: 'rollback', target: 'web' },
    { kind: 'rollback', target: 'app' },
    { kind: 'rollback', target: 'app' },
  ]
  const setup = { workload: 'compose', nodes: 1 } as const
  const formerProgram = await binaryOf(releaseOf('d661c39'))
  const options = { setup, program: binary, formerProgram }
  const failure = await replay(options, { startsOld: true, steps })
  expect(failure?.report).toBeUndefined()
}, 300_000)
