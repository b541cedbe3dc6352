import { expect, test } from 'bun:test'
import { namesOf } from '../../src/cli/deploy/command.ts'
import { flagWarnings } from '../../src/cli/function-options.ts'
import { queueHeaderWarnings } from '../../src/cli/input-warnings.ts'

test.each([
  ['résumé.js', 'r-sum', 1],
  ['注文/index.js', 'default', 1],
  ['注文/my fn.js', 'my-fn', 0],
])('%s is named %s, with %d warnings', (path, name, count) => {
  const warnings: string[] = []
  expect(namesOf(path, {}, one => warnings.push(one))).toEqual({ app: 'default', name })
  expect(warnings).toEqual(Array(count).fill(expect.stringContaining(`the name ${name},`)))
})

test.each([
  [{ 'Fnd-Delay': '1h' }, 1],
  [{ 'Fn-Invoke-Type': 'async' }, 1],
  [{ 'Fn-Invoke-Type': 'Detached', 'Fnd-Delay': '1h' }, 0],
  [{ 'Fn-Invoke-Type': 'sync', 'Fnd-Invoke-Key': 'k' }, 0],
])('a call with %j gets %d warnings', (headers, count) => {
  expect(queueHeaderWarnings(new Headers(headers))).toHaveLength(count)
})

test('a name with a space and an overridden annotation get warnings', () => {
  const flags = {
    config: { 'A ': '1', B: ' 2' },
    attempts: 4,
    annotation: { 'fnd.io/attempts': 8 },
  }
  expect(flagWarnings(flags)).toEqual([
    expect.stringContaining('"A " includes a space'),
    expect.stringContaining('fnd.io/attempts is ignored'),
  ])
})
