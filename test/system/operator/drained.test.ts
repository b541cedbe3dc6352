import { expect, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { replay } from './explore.ts'
import type { Step } from './steps.ts'

test('no web service keeps running on a drained node, whichever node it was on', async () => {
  const steps = [0, 1, 2].flatMap((node): Step[] => [{ kind: 'drain', node }, { kind: 'undrain' }])
  const setup = { workload: 'processes', nodes: 3 } as const
  const failure = await replay({ setup, program: binary }, { startsOld: false, steps })
  expect(failure?.report).toBeUndefined()
}, 300_000)
