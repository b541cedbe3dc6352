/** How often the leader has the members compare their rows. */
import { expect, spyOn, test } from 'bun:test'
import { Comparison } from '../../src/cluster/repair/comparison.ts'

/** Returns the seconds for which a restarted leader waits after each of these scrubs. */
async function pausesAfter(durationsS: readonly number[]): Promise<number[]> {
  let nowS = 0
  using _ = spyOn(performance, 'now').mockImplementation(() => nowS * 1000)
  const pausesS: number[] = []
  let endedS: number | undefined
  const comparison: Comparison = new Comparison({
    scrubber: {
      runningCount: 0,
      hasNewDamage: false,
      async run() {
        if (endedS !== undefined) pausesS.push(nowS - endedS)
        nowS += durationsS[pausesS.length] ?? 0
        endedS = nowS
        return undefined
      },
    },
    // The scrubs give no hash, so no peer is asked.
    peers: undefined as never,
    memberCount: () => 3,
    isLeader: () => true,
    proposeCheck: async () => comparison.onCheck(pausesS.length + 1),
    onChange() {},
    isNew: false,
  })
  for (; pausesS.length < durationsS.length && nowS < 100_000; nowS++) await comparison.tick()
  return pausesS
}

test('a slow scrub at the start does not postpone the first comparison', async () => {
  expect(await pausesAfter([2, 0])).toEqual([61, 61])
})

test('a machine that stalls during one scrub does not postpone the next', async () => {
  expect(await pausesAfter([0, 600, 0])).toEqual([61, 61, 61])
})

test('the scrubs of a large store take a hundredth of the time', async () => {
  expect(await pausesAfter([10, 10, 10])).toEqual([61, 1001, 1001])
})
