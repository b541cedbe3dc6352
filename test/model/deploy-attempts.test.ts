import { expect, test } from 'bun:test'
import { rollbackTargetsOf } from '../../src/model/deploys/attempts.ts'
import type { DeployRecord } from '../../src/model/deploys/record.ts'

const attempt = { id: 'own', atMs: 1, author: 'ci' }

/** The numbers of the deploys that a rollback undoes. The records begin with the oldest. */
function targetsOf(...all: Partial<DeployRecord>[]): number[] {
  const common = { atMs: 1, author: 'ci', versions: {}, changed: ['web'] }
  const records = all.map((one, at) => ({ ...common, id: `${at}`, number: at + 1, ...one }))
  return rollbackTargetsOf(records.toReversed(), attempt, () => 'served').map(one => one.number)
}

const selfUndone = (number: number): Partial<DeployRecord>[] => [
  { id: attempt.id, hasFailed: true, undoneBy: number + 1 },
  { undoes: number },
]

test('after a deploy has rolled itself back, a rollback undoes the failure right before it', () => {
  expect(targetsOf({}, { hasFailed: true }, ...selfUndone(3))).toEqual([2])
})

test('a failed deploy that the user has gone back to is not undone for a later failure', () => {
  const undoneGood = [{ undoneBy: 4 }, { undoes: 3 }]
  expect(targetsOf({}, { hasFailed: true }, ...undoneGood, ...selfUndone(5))).toEqual([])
})
