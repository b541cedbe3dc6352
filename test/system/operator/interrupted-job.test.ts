import { expect, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { replay } from './explore.ts'
import type { Step } from './steps.ts'

test("a deploy killed in its job restarts what has a failed deploy's files", async () => {
  const steps: Step[] = [
    { kind: 'deploy', edit: 'files', flaw: 'start', isQuiet: true },
    { kind: 'deploy', edit: 'code', interrupt: { at: 'job', signal: 'SIGKILL' }, isQuiet: true },
    { kind: 'config', target: 'web' },
  ]
  const setup = { workload: 'compose', nodes: 1 } as const
  const failure = await replay({ setup, program: binary }, { startsOld: false, steps })
  expect(failure?.report).toBeUndefined()
}, 300_000)
