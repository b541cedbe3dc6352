import { expect, test } from 'bun:test'
import { rankNodes } from '../../../src/model/named-volumes/placement.ts'
import {
  awaitedByDrain,
  awaitedByPause,
  type Condition,
  clearanceOf,
  conditionOf,
  irreplaceableOn,
  type Member,
  maySpread,
  missingBeside,
} from '../../../src/rollout/groups/decide.ts'
import { memberStep } from '../../../src/volumes/groups/decide.ts'

/** Each member is its condition, followed by words such as `primary` and `waiting`. */
function groupOf(text: string): Member[] {
  return text.split(', ').map((words, at) => ({
    fnId: `m${at}`,
    path: `m${at}`,
    volume: `m${at}`,
    home: 1,
    condition: words.split(' ')[0] as Condition,
    isPrimary: /primary|standby/.test(text) ? words.includes('primary') : undefined,
    rollout: (['waiting', 'begun'] as const).find(one => words.includes(one)),
    hasProcess: /^(up|new|crashing)|unhealthy|busy/.test(words),
    isMoving: words.includes('moving'),
  }))
}

test.each([
  ['up waiting primary, up waiting, up waiting', 0, 'wait go wait'],
  ['up waiting, starting begun', 1e7, 'wait go'],
  ['unknown waiting, starting begun, up waiting', 0, 'wait go wait'],
  ['unknown waiting, starting begun', 1e7, 'wait go'],
  ['unknown waiting, unknown waiting', 0, 'wait wait'],
  ['unknown waiting, unknown waiting, up waiting', 1e7, 'go wait wait'],
  ['up waiting, unknown', 0, 'wait'],
  ['starting waiting, unknown', 0, 'go'],
  ['starting begun, down unhealthy waiting, down waiting', 0, 'go wait switch'],
  ['down unhealthy waiting, down unhealthy waiting', 0, 'switch switch'],
  ['up waiting, new', 0, 'wait'],
  ['up waiting, up moving', 0, 'wait'],
  ['up waiting, starting', 0, 'wait'],
  ['up waiting, starting', 1e7, 'go'],
  ['up waiting, down waiting', 0, 'wait switch'],
  ['up waiting, down', 0, 'go'],
  ['up waiting, up waiting, down waiting', 1e7, 'wait wait switch'],
  ['up waiting, up waiting, down', 0, 'wait wait'],
  ['up waiting, up waiting, down', 60_000, 'refuse wait'],
  ['up waiting, up waiting, starting', 60_000, 'wait wait'],
  ['up waiting, up, stopped', 60_000, 'refuse'],
  ['up waiting, up, crashing', 60_000, 'refuse'],
  ['up waiting, up, absent waiting', 60_000, 'refuse wait'],
  ['crashing waiting, up, down', 60_000, 'switch'],
  ['up waiting, down, down', 0, 'go'],
  ['up waiting, up, up, up, down', 0, 'go'],
  ['up waiting, up, up, down, down', 60_000, 'refuse'],
  ['up waiting, crashing waiting', 0, 'wait switch'],
  ['up waiting, starting waiting', 0, 'wait go'],
  ['absent waiting, up waiting primary', 0, 'wait go'],
  ['absent waiting, up', 0, 'switch'],
  ['starting waiting, starting waiting, down waiting', 0, 'switch switch switch'],
  ['up waiting standby, up waiting', 0, 'wait wait'],
  ['up waiting standby, up waiting', 20_000, 'go wait'],
])('clearances of "%s" after %d ms: %s', (text, quietMs, expected) => {
  const members = groupOf(text)
  const found = members.filter(one => one.rollout).map(one => clearanceOf(one, members, quietMs))
  expect(found.join(' ')).toBe(expected)
})

test.each([
  ['up, up, up', ''],
  ['up, absent, stopped', 'm1,m2'],
  ['up, new, up waiting', 'm1,m2'],
  ['down, down, up', ''],
])('a drain of the first of "%s" waits for "%s"', (text, paths) => {
  const awaited = awaitedByDrain(groupOf(text), one => one.path === 'm0')
  expect(awaited.map(({ path }) => path).join()).toBe(paths)
})

test('one of two moves goes first, and neither waits for a member that is down', () => {
  const members = groupOf('up moving, up moving, down')
  expect(['m0', 'm1'].map(name => awaitedByPause(members, name).length)).toEqual([0, 1])
})

test.each([
  ['unknown', 0, 'unknown'],
  ['starting', 1, 'unknown'],
  ['starting', 0, 'starting'],
] as const)('the state %s with %d running is the condition %s', (state, running, condition) => {
  expect(conditionOf({ state, running, is_settled: state === 'unknown' }, 0, false)).toBe(condition)
})

test.each(['unknown, starting', 'up, unknown'])('a pause of the first of "%s" waits', text => {
  expect(awaitedByPause(groupOf(text), 'm0')).toHaveLength(1)
})

test.each([
  ['down unhealthy primary, up', true],
  ['unknown, down', true],
  ['up, up primary', false],
  ['stopped, stopped', false],
])('the first of "%s" is irreplaceable: %p', (text, expected) => {
  expect(irreplaceableOn(groupOf(text), 'm0') !== undefined).toBe(expected)
})

test.each([
  ['up, up, up', []],
  ['up, up, stopped', ['m2']],
  ['new, up, stopped', ['m2']],
  ['unknown busy, down, up', ['m1']],
  ['unknown, down, up', []],
  ['crashing, up, stopped', []],
  ['down unhealthy, up, stopped', []],
])('in the group %s, replacing the first member has to wait for %j', (text, expected) => {
  expect(missingBeside(groupOf(text), 'm0').map(one => one.path)).toEqual(expected)
})

test('a standby leaves a shared node, and only while all members are up', () => {
  expect(['m0', 'm1'].map(name => maySpread(groupOf('up primary, up'), name))).toEqual([
    false,
    true,
  ])
  expect(maySpread(groupOf('up, up, down'), 'm0')).toBe(false)
})

test.each([
  [true, 1, 0, 'spread'],
  [true, 1, 1, undefined],
  [false, 0, 0, 'leave'],
  [false, 0, 1, 'park'],
  [false, 1, 1, 'leave'],
  [false, 2, undefined, undefined],
] as const)(
  'active home: %p, with %p members, and %p elsewhere',
  (isHomeActive, besideCount, targetCount, step) => {
    expect(
      memberStep({ phase: 'open' }, { isHomeActive, besideCount, targetCount, triedAgoMs: 0 }),
    ).toBe(step)
  },
)

test('a node without a member comes before one with fewer volumes', () => {
  const volumes = [
    { name: 'a', home: 1 },
    { name: 'b', home: 1 },
    { name: 'm', home: 3, move: { to: 2 } },
  ]
  expect(rankNodes([1, 2, 3], volumes, [])).toEqual([3, 2, 1])
  expect(rankNodes([1, 2, 3], volumes, ['m'])).toEqual([3, 1, 2])
})
