import { expect, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { replay } from './explore.ts'
import type { Step } from './steps.ts'

const failedStart: Step = { kind: 'deploy', edit: 'files', flaw: 'start', isQuiet: true }
const failedRename: Step = { kind: 'deploy', edit: 'rename', flaw: 'build', isQuiet: true }

const cases: [string, Step[]][] = [
  ["restarts what has a failed deploy's files", [failedStart]],
  ['leaves alone a service that it does not name', [failedStart, failedRename]],
  [
    'restarts an outdated service that it names again',
    [{ kind: 'deploy', edit: 'rename' }, { kind: 'deploy', edit: 'files' }, failedRename],
  ],
]

test.each(cases)(
  'a deploy killed in its job %s',
  async (_, earlier) => {
    const steps: Step[] = [
      ...earlier,
      { kind: 'deploy', edit: 'code', interrupt: { at: 'job', signal: 'SIGKILL' }, isQuiet: true },
      { kind: 'config', target: 'web' },
    ]
    const setup = { workload: 'compose', nodes: 1 } as const
    const failure = await replay({ setup, program: binary }, { startsOld: false, steps })
    expect(failure?.report).toBeUndefined()
  },
  300_000,
)
