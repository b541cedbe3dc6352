import { expect, test } from 'bun:test'
import { parseNotice } from '../../../../src/cluster/link/notice.ts'
import { WipeDetector } from '../../../../src/cluster/members/data-directory/wipe-detector.ts'

const notice = { clusterId: 'old', expectedId: 1, address: '10.0.0.2:8081' }

test('a node serves again when the notices have stopped, and logs once until then', () => {
  const lines: unknown[] = []
  const record = (line: unknown) => void lines.push(line)
  let nowMs = 0
  const detector = new WipeDetector({
    isUnused: () => true,
    dataDir: '/data',
    monotonicMs: () => nowMs,
    log: { warn: record, error: record },
  })
  for (; nowMs <= 100_000; nowMs += 2000) detector.receive(notice)
  expect([detector.isWiped, lines.length]).toEqual([true, 1])
  nowMs += 30_000
  expect([detector.isWiped, detector.warnings(), detector.readyChecks()]).toEqual([false, [], []])
})

test('a notice holds nothing that a shell would interpret', () => {
  expect(parseNotice({ notice })).toEqual(notice)
  expect(parseNotice({ notice: { ...notice, address: '[fd00::2]:8081' } })).toBeDefined()
  for (const address of ['a;b:1', '$(a):1', '-x:1', 'a b:1', '', 7]) {
    expect(parseNotice({ notice: { ...notice, address } })).toBeUndefined()
  }
  for (const other of [null, 1, {}, { notice: { ...notice, clusterId: '`a`' } }]) {
    expect(parseNotice(other)).toBeUndefined()
  }
})
