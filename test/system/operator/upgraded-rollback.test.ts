import { expect, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { binaryOf, lastRelease } from '../upgrade/releases.ts'
import { replay } from './explore.ts'
import type { Step } from './steps.ts'

test('rollbacks after an upgrade and an unchanged deploy do what the manual says', async () => {
  const steps: Step[] = [
    { kind: 'deploy', edit: 'port' },
    { kind: 'upgrade' },
    { kind: 'deploy', edit: 'none' },
    { kind: 'rollback', target: 'web' },
    { kind: 'rollback', target: 'app' },
    { kind: 'rollback', target: 'app' },
  ]
  const setup = { workload: 'compose', nodes: 1 } as const
  const formerProgram = await binaryOf(lastRelease)
  const options = { setup, program: binary, formerProgram }
  const failure = await replay(options, { startsOld: true, steps })
  expect(failure?.report).toBeUndefined()
}, 300_000)
