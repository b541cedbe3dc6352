import { expect, test } from 'bun:test'
import { checkSeparation } from '../../src/api/rules/separation.ts'
import { specOf } from '../../src/exec/specs/spec.ts'
import { networksOfGroup, networksOfRoute } from '../../src/model/network/separation.ts'
import type { Transition } from '../../src/store/state/transition.ts'
import { aFn, anApp } from '../store/sample.ts'

const fnWith = (annotations: Record<string, string>) => aFn('F', 'A', { name: 'db', annotations })
const fnIn = (list?: string) => fnWith(list === undefined ? {} : { 'fnd.io/networks': `"${list}"` })
const confined = fnWith({ 'fnd.io/outbound': 'false' })

test('during a rollout, a service is in the networks of both versions', () => {
  expect(networksOfRoute({ fn: fnIn('a') })).toEqual(['a'])
  expect(networksOfRoute({ fn: fnIn('a'), rollout: { previous: fnIn('b') } })).toEqual(['a', 'b'])
  expect(networksOfRoute({ fn: fnIn('a'), rollout: { previous: fnIn() } })).toBeUndefined()
})

test('a replica group is in the networks that all its members share', () => {
  expect(networksOfGroup([fnIn(), fnIn('a,b'), fnIn('b,c')])).toEqual(['b'])
  expect(networksOfGroup([fnIn('a'), fnIn('b')])).toEqual([])
  expect(networksOfGroup([fnIn(), fnIn()])).toBeUndefined()
})

test('a container with other networks is neither kept nor adopted', () => {
  const defaults = { concurrency: 1, pauseAfterMs: 0, isService: true }
  const specs = [fnIn(), fnIn('a'), fnIn('b'), confined].map(fn =>
    specOf(anApp('A'), fn, {}, defaults),
  )
  expect(new Set(specs.flatMap(({ key, lastingKey }) => [key, lastingKey])).size).toBe(8)
})

test.each([{ node: 'no nftables' }, { containers: 'no nftables' }])(
  'a separation is refused if one node has the gap %p',
  async gaps => {
    const survey = async () => [
      { nodeName: 'n1', gaps: {}, taken: [] },
      { nodeName: 'n2', gaps, taken: [] },
    ]
    const create = (wanted: object) =>
      checkSeparation([{ fns: [{ after: { wanted } }] } as unknown as Transition], survey)
    await create(fnIn())
    for (const fn of [fnIn('a'), confined])
      await expect(create(fn)).rejects.toThrow('db cannot be enforced on node n2, because no nft')
  },
)
