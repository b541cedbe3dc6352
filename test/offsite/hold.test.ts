/** Which times count as downtime. test/system/offsite/replaced.test.ts has real servers. */
import { beforeEach, expect, test } from 'bun:test'
import { QueueHold } from '../../src/offsite/hold.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()
let dir = ''
let nowMs = 0
const member = { lead: 1 }

function start(): QueueHold {
  const state = {
    offsite: () => ({ settings: { clusterId: 'own' } }),
    isHeldAsReplaced: () => false,
  }
  const store = { member, state, identity: { clusterId: 'own' }, onTable: () => undefined }
  const clock = { nowMs: () => nowMs, monotonicMs: () => nowMs }
  return new QueueHold({ store, clock } as never, dir)
}

/** Returns a time in the middle. Without a hold, the node is down. */
function passMinute(hold?: QueueHold): number {
  for (let tick = 0; tick < 12; tick++) {
    hold?.advance()
    nowMs += 5000
  }
  return nowMs - 30_000
}

beforeEach(() => {
  dir = tree()
  nowMs = Date.parse('2026-01-01')
  member.lead = 1
})

test('a downtime is remembered through further restarts', () => {
  const times = [passMinute(start()), passMinute(), passMinute(start())]
  const hold = start()
  expect(hold.isOn).toBe(true)
  passMinute(hold)
  expect([hold.isOn, ...times.map(ms => hold.wasDownAt(ms))]).toEqual([false, false, true, false])
})

test('the time without a majority is downtime, after which the queue waits', () => {
  const hold = start()
  passMinute(hold)
  member.lead = 0
  const leaderlessMs = passMinute(hold)
  member.lead = 1
  hold.advance()
  expect([hold.isOn, hold.wasDownAt(leaderlessMs)]).toEqual([true, true])
})

test('a node that has just followed another still waits when it becomes the leader', () => {
  passMinute(start())
  const downMs = passMinute()
  member.lead = 2
  const hold = start()
  expect(hold.wasDownAt(downMs)).toBe(true)
  hold.advance()
  member.lead = 1
  hold.advance()
  expect([hold.isOn, hold.wasDownAt(downMs)]).toEqual([true, true])
})
