import { expect, test } from 'bun:test'
import { mayStillInstall, stageOf, type UnreadyStart } from '../../../src/exec/readiness/stage.ts'

/** An idle server that has listened for so many seconds. */
function after(seconds: number, more: Partial<UnreadyStart> = {}): UnreadyStart {
  const ms = seconds * 1000
  const times = { ageMs: ms, stableMs: ms, idleMs: ms, sinceScriptMs: ms, timeoutMs: 300_000 }
  return { ...times, ports: [80], isLikelyServer: true, awaitsPort: false, ...more }
}
const inScript = { ports: [], sinceScriptMs: 0 }

test.each([
  ['a server that may be healthy soon', after(10), 'starting'],
  ['one that has had its time', after(15), 'started'],
  ['one with a short timeout', after(10, { timeoutMs: 30_000 }), 'started'],
  ['one whose named port is closed', after(20, { awaitsPort: true }), 'starting'],
  ['a worker', after(15, { ports: [], isLikelyServer: false }), 'started'],
  ['an idle script', after(50, inScript), 'starting'],
  ['the same after a minute', after(60, inScript), 'stalled'],
  ['a long import', after(200, { ...inScript, idleMs: 0 }), 'starting'],
  ['the same near its timeout', after(225, { ...inScript, idleMs: 0 }), 'stalled'],
] as const)('the stage of %s', (_, start, stage) => {
  expect(stageOf(start)).toBe(stage)
})

test.each([
  ['a server', after(2), false, false],
  ['a server beside a script', after(10), true, true],
  ['the same later', after(20), true, false],
  ['an entry script', after(50, inScript), true, true],
  ['a busy one', after(200, { ...inScript, idleMs: 0 }), true, true],
])('whether %s may still install a program', (_, start, runsScript, expected) => {
  expect(mayStillInstall(start, runsScript)).toBe(expected)
})
