import { expect, test } from 'bun:test'
import type { Entry, Message, MessageType } from '../../src/raft/core/types.ts'
import { noObserver } from '../../src/raft/observer.ts'
import { Outbox } from '../../src/raft/outbox.ts'

const entry: Entry = { index: 8, term: 2, kind: 'normal', bytes: new Uint8Array(1) }

function message(type: MessageType, to: number, changes: Partial<Message> = {}): Message {
  return {
    type,
    from: 1,
    to,
    term: 2,
    logTerm: 2,
    index: 7,
    commit: 0,
    entries: [],
    reject: false,
    rejectHint: 0,
    snapshot: undefined,
    context: 0,
    isTransfer: false,
    ...changes,
  }
}

const commit = (to: number, index: number) => message('MsgApp', to, { commit: index })
const append = (to: number, index: number) =>
  message('MsgApp', to, { commit: index, entries: [entry] })

class Harness {
  readonly sent: string[] = []
  readonly gaps: number[] = []
  nowMs = 100
  timers: (() => void)[] = []
  readonly outbox = new Outbox(
    {
      network: {
        send: messages => {
          for (const { type, to, entries, commit: index } of messages) {
            this.sent.push(`${type} to ${to}: ${entries.length} entries, commit ${index}`)
          }
        },
        sendSnapshot: () => undefined,
      },
      scheduler: {
        monotonicMs: () => this.nowMs,
        soon: run => run(),
        after: (_delayMs, run) => {
          this.timers.push(run)
          return () => {
            this.timers = this.timers.filter(each => each !== run)
          }
        },
      },
      observer: { ...noObserver, heartbeatGap: ms => void this.gaps.push(ms) },
    },
    2,
  )

  taken(): string[] {
    return this.sent.splice(0)
  }

  /** Advances the time by `ms`, and fires the timer. */
  fire(afterMs = 2): void {
    this.nowMs += afterMs
    for (const run of this.timers.splice(0)) run()
  }
}

test('a commit notification is delayed, and then sent on its own', () => {
  const harness = new Harness()
  harness.outbox.send([commit(2, 7), commit(3, 7)])
  expect([harness.taken(), harness.timers.length]).toEqual([[], 1])
  harness.fire()
  expect(harness.taken()).toEqual([
    'MsgApp to 2: 0 entries, commit 7',
    'MsgApp to 3: 0 entries, commit 7',
  ])
  harness.fire()
  expect(harness.taken()).toEqual([])
})

test('the next append carries the pending commit index', () => {
  const harness = new Harness()
  harness.outbox.send([commit(2, 7), commit(3, 7)])
  harness.outbox.send([append(2, 7)])
  expect(harness.taken()).toEqual(['MsgApp to 2: 1 entries, commit 7'])
  harness.outbox.send([commit(3, 8)])
  harness.fire()
  expect(harness.taken()).toEqual(['MsgApp to 3: 0 entries, commit 8'])
})

test('each notification has its own delay, however long the timer runs', () => {
  const harness = new Harness()
  harness.outbox.send([commit(2, 7)])
  harness.nowMs += 1
  harness.outbox.send([append(2, 7), commit(2, 8)])
  expect(harness.taken()).toEqual(['MsgApp to 2: 1 entries, commit 7'])
  harness.fire(1)
  expect([harness.taken(), harness.timers.length]).toEqual([[], 1])
  harness.fire(1)
  expect([harness.taken(), harness.timers.length]).toEqual([
    ['MsgApp to 2: 0 entries, commit 8'],
    0,
  ])
})

test('commits in quick succession do not postpone the notification', () => {
  const harness = new Harness()
  harness.outbox.send([commit(2, 7)])
  harness.nowMs += 1
  harness.outbox.send([commit(2, 8)])
  expect(harness.taken()).toEqual([])
  harness.fire(1)
  expect(harness.taken()).toEqual(['MsgApp to 2: 0 entries, commit 8'])
})

test('a notification precedes any message that does not carry it', () => {
  const harness = new Harness()
  harness.outbox.send([commit(2, 7), append(2, 6)])
  expect(harness.taken()).toEqual([
    'MsgApp to 2: 0 entries, commit 7',
    'MsgApp to 2: 1 entries, commit 6',
  ])
  const later = message('MsgApp', 2, { commit: 9, term: 3, entries: [entry] })
  harness.outbox.send([commit(2, 7), later])
  expect(harness.taken()).toHaveLength(2)
  harness.outbox.send([commit(2, 7), message('MsgReadIndexResp', 2)])
  expect(harness.taken().map(text => text.split(' ')[0])).toEqual(['MsgApp', 'MsgReadIndexResp'])
})

test('a notification is sent on release, and never after close', () => {
  const harness = new Harness()
  harness.outbox.send([commit(2, 7)])
  harness.outbox.release()
  expect(harness.taken()).toHaveLength(1)
  harness.outbox.send([commit(2, 8)])
  harness.outbox.close()
  harness.fire()
  harness.outbox.release()
  expect(harness.taken()).toEqual([])
})

test('snapshots are returned to the caller, after pending notifications', () => {
  const harness = new Harness()
  harness.outbox.send([commit(2, 7)])
  const snap = message('MsgSnap', 2)
  expect(harness.outbox.send([snap, append(3, 7)])).toEqual([snap])
  expect(harness.taken()).toEqual([
    'MsgApp to 2: 0 entries, commit 7',
    'MsgApp to 3: 1 entries, commit 7',
  ])
})

test('the gap between heartbeats within a term is reported', () => {
  const harness = new Harness()
  const beat = () => harness.outbox.send([message('MsgHeartbeat', 2), message('MsgHeartbeat', 3)])
  beat()
  harness.nowMs += 40
  beat()
  harness.outbox.resetHeartbeatGap()
  harness.nowMs += 1000
  beat()
  expect(harness.gaps).toEqual([40])
})

test('the commit of a large batch is announced at once', () => {
  const harness = new Harness()
  harness.outbox.send([append(2, 7)])
  harness.taken()
  harness.outbox.send([commit(2, 40), commit(2, 41)])
  expect(harness.taken()).toEqual(['MsgApp to 2: 0 entries, commit 40'])
})

test('during steady writes a commit notice waits longer, until one had to be sent', () => {
  const harness = new Harness()
  const { outbox } = harness
  for (let index = 1; index <= 100; index++) outbox.send([commit(2, index), append(2, index)])
  harness.taken()
  outbox.send([commit(2, 101)])
  harness.fire(9)
  expect(harness.taken()).toEqual([])
  harness.fire(1)
  expect(harness.taken()).toEqual(['MsgApp to 2: 0 entries, commit 101'])
  outbox.send([commit(2, 102)])
  harness.fire(2)
  expect(harness.taken()).toEqual(['MsgApp to 2: 0 entries, commit 102'])
})
