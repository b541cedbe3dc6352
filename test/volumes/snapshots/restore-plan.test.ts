import { expect, test } from 'bun:test'
import { mixedRoundWarnings } from '../../../src/cli/apps/volumes/move.ts'
import {
  findEarlierUndoPoint,
  type History,
  isRolledBackFor,
  planBeforeDeploy,
  planNumbered,
  restoreCommand,
} from '../../../src/cli/apps/volumes/restore/plan.ts'
import type { StoredSnapshot } from '../../../src/model/volumes/volume.ts'
import { snapshotsToDrop } from '../../../src/volumes/snapshots/retention.ts'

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

test('a volume that no service uses does not prevent the restore of the others', () => {
  const { volume, snapshots } = historyOf('old', [4, 11])
  const leftover = { volume: { ...volume, bytes_max: null }, snapshots }
  const lost: History = { volume: { ...leftover.volume, state: 'unavailable' }, snapshots }
  const withoutIt = /^fnd .* web=11; shop\/old is not in use, and stays as it is$/
  expect(plan([web, leftover], ['web'])).toMatch(withoutIt)
  expect(plan([web, lost], ['web', 'old'])).toMatch(withoutIt)
  expect(plan([web, leftover], ['web', 'old'])).toEndWith('web=11,old=11')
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

test('a repeated restore is undone to before its first try, unless the volume was used', () => {
  const pair = (number: number, content_id: string) =>
    [{ number }, { number: number + 1, content_id }].map(one => ({
      ...one,
      reason: 'restore',
      created_at: timeOf(number),
    }))
  const find = (...all: object[]) =>
    findEarlierUndoPoint(all.flat() as never, { content_id: 'a' } as never)?.number
  expect(find(pair(1, 'b'), pair(3, 'a'), pair(5, 'a'))).toBe(3)
  expect(find(pair(3, 'a'), pair(5, 'b'))).toBeUndefined()
  expect(find(pair(3, 'a'), { reason: 'rollout' })).toBeUndefined()
})

test('a restore completes the rollbacks of all deploys that its snapshots precede', () => {
  const record = (number: number, name: string, more: object) => ({
    ...{ number, created_at: timeOf(number), snapshots: [], undoes: null, undone_by: null },
    functions: [{ name, changed: true }],
    ...more,
  })
  const records = [
    record(14, 'api', { undoes: 9 }),
    record(13, 'web', { undoes: 10 }),
    record(10, 'web', { undone_by: 13 }),
    record(9, 'api', { undone_by: 14 }),
  ]
  const completed = (number: number, later: object[] = []) => {
    const { targets } = planNumbered('shop', [web], new Map([['web', number]]))
    return ['api', 'web', 'db'].filter(fn =>
      isRolledBackFor(fn, [...later, ...records] as never, targets),
    )
  }
  expect(completed(8)).toEqual(['api', 'web'])
  expect(completed(8, [record(15, 'api', {})])).toEqual(['web'])
  expect(completed(12)).toEqual([])
})

test('a forced move names the volumes that are behind the rest of their app', () => {
  const volumes = Object.entries({ 'a/web': 1, 'a/db': 9, 'b/web': 5, 'b/db': 5 }).map(
    ([name, second]) => ({ function: name, last_snapshot: { created_at: timeOf(second) } }),
  )
  expect(mixedRoundWarnings(volumes as never)).toEqual([
    expect.stringContaining('a/web is 8 s older than that of a/db'),
  ])
})
