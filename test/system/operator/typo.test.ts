import { expect, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { replay } from './explore.ts'
import type { Step } from './steps.ts'

test('a rollback undoes a typo in the config, and --to goes back and forward', async () => {
  const steps: Step[] = [
    { kind: 'deploy', edit: 'code' },
    { kind: 'config', target: 'web', change: 'typo' },
    { kind: 'rollback', target: 'app' },
    { kind: 'deploy', edit: 'code', flaw: 'build' },
    { kind: 'rollback', target: 'app' },
    { kind: 'rollback', target: 'app' },
    { kind: 'rollback-to', back: 3 },
  ]
  const setup = { workload: 'processes', nodes: 1 } as const
  const taken: Step[] = []
  const onStep = (_label: string, _ms: number, step?: Step) => void (step && taken.push(step))
  const failure = await replay({ setup, program: binary, onStep }, { startsOld: false, steps })
  expect(failure?.report).toBeUndefined()
  expect(taken).toEqual(steps)
}, 300_000)
