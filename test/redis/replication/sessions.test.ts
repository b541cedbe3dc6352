import { expect, test } from 'bun:test'
import { Sessions } from '../../../src/redis/replication/sessions.ts'
import type { RedisListener } from '../../../src/store/redis/db.ts'
import { noBatch } from '../../../src/store/redis/entry.ts'

function openSessions() {
  const due: (() => void)[] = []
  const sent: string[] = []
  let listener: RedisListener = () => {}
  let stream = 0
  const sessions = new Sessions({
    db: {
      position: { index: 1, epoch: 1, leader: 2, sequence: 0, nowMs: 0, hash: 0n },
      subscribe: given => {
        listener = given
        return () => {}
      },
    },
    scheduler: { monotonicMs: () => 0, soon: run => void due.push(run), after: () => () => {} },
    connect: () => ({ send: message => void sent.push(message), close: () => {} }),
    newStream: () => ++stream,
    isFollowing: () => true,
    publish: () => {},
    whenRoom: () => {},
    onFault: reportError,
  })
  const send = (appId: string, ...command: string[]) => {
    const replies: unknown[] = []
    sessions.execute(sessions.open(appId), [{ command }], 2, given => replies.push(given))
    return replies
  }
  const turn = () => {
    for (const run of due.splice(0)) run()
  }
  const changeLeader = () => listener({ type: 'begin', leader: 2, failed: noBatch })
  return { sent, send, turn, changeLeader }
}

test('a command is sent to five leaders at most, unless it blocks', () => {
  const { sent, send, turn, changeLeader } = openSessions()
  const [read, blocked] = [send('a', 'KEYS', '*'), send('a', 'BLPOP', 'list', '0')]
  for (let count = 0; count < 8; count++) {
    turn()
    changeLeader()
  }
  const timesSent = (name: string) => sent.filter(message => message.includes(name)).length
  expect([timesSent('KEYS'), timesSent('BLPOP')]).toEqual([5, 8])
  expect([read, blocked]).toEqual([[[expect.stringMatching(/^-CLUSTERDOWN .* 5 times/)]], []])
})

test("an app's large commands are sent over several turns, and another's passes them", () => {
  const { sent, send, turn } = openSessions()
  for (let count = 0; count < 3; count++) send('a', 'SET', 'k', 'x'.repeat(2 ** 20))
  send('b', 'GET', 'k')
  for (let count = 0; count < 3; count++) turn()
  expect(sent.slice(1).map(message => message.match(/SET|GET/g))).toEqual([
    ['SET', 'GET'],
    ['SET'],
    ['SET'],
  ])
})
