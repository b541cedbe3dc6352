import { expect, test } from 'bun:test'
import {
  type History,
  planBeforeDeploy,
  planNumbered,
  restoreCommand,
} from '../../../src/cli/apps/volumes/restore/plan.ts'
import type { StoredSnapshot } from '../../../src/model/volume.ts'
import { snapshotsToDrop } from '../../../src/volumes/retention.ts'

const timeOf = (second: number) => new Date(second * 1000).toISOString()

/** Each snapshot was taken at the second of its number, and the deploy began at second 10. */
function historyOf(name: string, numbers: number[], id = name): History {
  const snapshots = numbers.map(number => ({ number, created_at: timeOf(number) }))
  return { volume: { function: `shop/${name}`, storage: { id } }, snapshots } as never
}

function plan(histories: History[], taken: string[]): string {
  const snapshots = taken.map(id => ({ volume_id: id, volume: `shop/${id}`, number: 11 }))
  try {
    const { targets, warnings } = planBeforeDeploy('shop', histories, {
      number: 7,
      created_at: timeOf(10),
      snapshots,
    })
    return [restoreCommand('shop', targets), ...warnings].join('; ')
  } catch (error) {
    return `${Object(error).message}; ${Object(error).hint}`
  }
}

const web = historyOf('web', [8, 11, 12])

test('a volume that is newer than the deploy stays, even under the name of a former one', () => {
  expect(plan([web, historyOf('db', [11], 'other')], ['web', 'db'])).toMatch(
    /^fnd .* web=11; .*shop\/db has been deleted.*stays as it is$/,
  )
})

test('an older snapshot is only offered, if that of the deploy has expired or failed', () => {
  const histories = [web, historyOf('db', [2, 4, 12])]
  expect(plan(histories, ['web', 'db'])).toMatch(/^nothing .*no longer kept.* 6 s .* web=11,db=4$/)
  expect(plan(histories, ['web'])).toMatch(/^nothing .*no snapshot of shop\/db.* web=11,db=4$/)
  expect(plan(histories, [])).toMatch(/^nothing .*only before a job.* web=8,db=4$/)
})

test('an unknown volume or snapshot is refused', () => {
  expect(() => planNumbered('shop', [web], new Map([['db', 8]]))).toThrow('no volume shop/db')
  expect(() => planNumbered('shop', [web], new Map([['web', 9]]))).toThrow('no snapshot 9')
})

test('the snapshots of the last ten deploys outlast any number of restarts', () => {
  const all = Array.from(
    { length: 50 },
    (_, at) =>
      ({
        number: at + 1,
        reason: at < 12 ? 'deploy' : 'rollout',
        atMs: at,
        packs: {},
      }) as StoredSnapshot,
  )
  expect(snapshotsToDrop(all, Infinity).filter(number => number <= 12)).toEqual([1, 2])
})
