/** A node's sessions over the rows of a real executor. Tests play the leader and Raft. */
import type { ReadDone } from '../../../src/raft/reads.ts'
import { LocalReads } from '../../../src/redis/replication/local-reads.ts'
import {
  type Channel,
  encodeAnswer,
  type Operation,
  readOperation,
} from '../../../src/redis/replication/messages.ts'
import { Sessions } from '../../../src/redis/replication/sessions.ts'
import { Reader } from '../../../src/store/redis/codec.ts'
import type { RedisDb, RedisListener } from '../../../src/store/redis/db.ts'
import { noBatch } from '../../../src/store/redis/entry.ts'
import { limits, openExecutor } from './executor.ts'

/** `lines` are run for the app `a` at time 0. */
export function openSessions(...lines: string[]) {
  const { stored, run } = openExecutor()
  for (const line of lines) run('a', line)
  const due: (() => void)[] = []
  const timers: (() => void)[] = []
  const sent: string[] = []
  const reads: ReadDone[] = []
  const node = { hasRoom: true }
  let listener: RedisListener = () => {}
  let back: Channel | undefined
  let stream = 0
  const db = {
    position: { index: 1, epoch: 1, leader: 2, sequence: 0, nowMs: 0, hash: 0n },
    appliedIndex: 1,
    isAttached: true,
    get: (key: string) => stored.get(key),
    restingLayers: { file: stored, changes: new Map(), toggledKeys: [] },
    subscribe: (given: RedisListener) => {
      listener = given
      return () => {}
    },
  }
  const read = (done: ReadDone) => void reads.push(done)
  const member = {
    lead: 2,
    isDiskFull: false,
    isPaused: false,
    notifiedIndex: 1,
    isCurrent: false,
    readStamp: undefined,
    read,
  }
  const sessions = new Sessions({
    db,
    scheduler: {
      monotonicMs: () => 0,
      soon: task => void due.push(task),
      after: (_delayMs, task) => {
        timers.push(task)
        return () => {}
      },
    },
    reads: new LocalReads({
      member,
      db: db as unknown as RedisDb,
      apps: () => new Map([['a', '1']]),
      limits,
      runTask: (_appId, task) => task(),
      isDamaged: () => false,
      hasRoom: () => node.hasRoom,
      onFault: reportError,
    }),
    connect: (_nodeId, given) => {
      back = given
      return { send: message => void sent.push(message), close: () => {} }
    },
    newStream: () => ++stream,
    isFollowing: () => true,
    publish: () => {},
    whenRoom: () => {},
    onFault: reportError,
  })
  const connect = (appId = 'a') => {
    const session = sessions.open(appId)
    const replies: (string[] | undefined)[] = []
    const call = (...commands: string[]) => {
      const requests = commands.map(line => ({ command: line.split(' ') }))
      sessions.execute(session, requests, 2, given => replies.push(given))
      return replies
    }
    return { call, replies }
  }
  const turn = () => {
    for (const task of due.splice(0)) task()
  }
  const tick = () => {
    for (const task of timers.splice(0)) task()
  }
  /** What the first stream has carried after its hello. */
  const operations = () => {
    const all: Operation[] = []
    const reader = new Reader(sent.slice(1).join(''))
    while (reader.hasMore) all.push(readOperation(reader))
    return all
  }
  return {
    ...{ sent, reads, timers, node, db, member, connect, turn, tick, operations },
    send: (appId: string, ...command: string[]) => connect(appId).call(command.join(' ')),
    batches: () => operations().filter(operation => operation.type === 'batch'),
    answer: (id: number, ...replies: string[]) =>
      back?.send(encodeAnswer({ id, replies, isWatching: false, publications: [], retry: [] })),
    answerPart: (id: number, offset: number, isContinued: boolean, reply: string) => {
      const plain = { isWatching: false, publications: [], retry: [] }
      back?.send(encodeAnswer({ id, offset, isContinued, replies: [reply], ...plain }))
    },
    changeLeader: () => listener({ type: 'begin', leader: 2, failed: noBatch }),
  }
}
