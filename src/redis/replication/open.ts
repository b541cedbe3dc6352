/** Wires the replication of Redis keys to the store, the peers and the executor's thread. */

import { randomInt } from 'node:crypto'
import { FndError } from '../../base/errors.ts'
import { Serial } from '../../base/serial.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { ClusterPeers } from '../../cluster/link/peers.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import type { Store } from '../../store/replica.ts'
import { decodeTotals, type Totals, totalsRow } from '../data/totals.ts'
import { trialWork } from '../data/work.ts'
import type { ExecutionLimits, Session } from '../types.ts'
import type { ExecutorThread, ThreadEvents } from './epoch.ts'
import type { LocalReadsDeps } from './local-reads.ts'
import { LongThreads } from './long/threads.ts'
import type { EpochStart } from './passes.ts'
import { RedisReplica } from './replica.ts'
import { type Apps, keyIn, spaceKey, usedBytesIn } from './rows/spaces.ts'
import type { Sessions, SessionsDeps } from './sessions.ts'
import { startRedisThread, type ThreadOptions } from './thread-client.ts'
import { buffersOf } from './thread-messages.ts'

export interface RedisKeysDeps
  extends Pick<SessionsDeps, 'whenRoom' | 'onFault'>,
    Pick<LocalReadsDeps, 'runTask' | 'hasRoom'>,
    Pick<ThreadOptions, 'countSubscribers'> {
  readonly store: Store
  readonly peers: Pick<ClusterPeers, 'channels'>
  readonly limits: ExecutionLimits
  /** Rows of any other app or generation are removed. */
  readonly apps: () => Apps
  readonly isUpgradePending: () => boolean
  /** Delivers a keyspace event, or a message of a script or transaction, after the commit. */
  readonly publish: (appId: string, channel: Bytes, message: Bytes, isSharded: boolean) => void
}

export interface RedisKeys extends AsyncDisposable {
  session(appId: string): Session
  /** Must be called in the turn in which the result of `apps` changes. */
  appsChanged(): void
  /** The size of the app's rows on this node. */
  usedBytes(appId: string): number
  /** As far as this node has applied the log. */
  totals(appId: string): Totals
}

export function openRedisKeys(deps: RedisKeysDeps): RedisKeys {
  const { store, peers, apps, countSubscribers, whenRoom, hasRoom, runTask, onFault } = deps
  const { db, path } = store.redis
  const trust = store.redis.trust.flags
  const { appBytes, valueBytes, scriptSteps, scriptMemoryBytes } = deps.limits
  const threadEnds = new Serial()
  const onStart = (closed: Promise<void>) => void threadEnds.run(() => closed)
  const replica = new RedisReplica({
    nodeId: store.identity.nodeId,
    member: store.member,
    db,
    scheduler: systemClock,
    wallMs: systemClock.nowMs,
    limits: { appBytes, valueBytes, scriptSteps, scriptMemoryBytes },
    passBytes: 512 * 1024,
    trialWork,
    apps,
    isDamaged: () => store.checked.isDamaged,
    spareBytes: () => store.spareBytes(),
    isUpgradePending: deps.isUpgradePending,
    startThread: (start, events) =>
      startThreads({ path, trust, countSubscribers, onFault, onStart }, start, events),
    whenRoom,
    hasRoom,
    runTask,
    onFault,
    newStream: () => randomInt(1, 2 ** 48),
    publish: (appId, { channel, message, isSharded }) =>
      deps.publish(appId, channel, message, isSharded),
    connectToPeer: (nodeId, back) => peers.channels.connect(nodeId, back),
  })
  peers.channels.accept = back => replica.leader.accept(back)
  const spaceRowOf = (appId: string) => db.get(spaceKey(appId, apps().get(appId) ?? ''))
  return {
    session: appId => openSession(replica.sessions, appId),
    appsChanged: () => replica.leader.appsChanged(),
    usedBytes: appId => usedBytesIn(spaceRowOf(appId)),
    totals(appId) {
      const space = spaceRowOf(appId)
      return decodeTotals(space && db.get(keyIn(space, totalsRow)))
    },
    async [Symbol.asyncDispose]() {
      peers.channels.accept = undefined
      replica.close()
      await threadEnds.settled()
    },
  }
}

function startThreads(
  options: ThreadOptions,
  start: EpochStart,
  events: ThreadEvents,
): ExecutorThread {
  const thread = startRedisThread(options, start, events)
  const long = new LongThreads(options, events.longResult)
  return {
    post: input => thread.post(input, input.longResults?.flatMap(buffersOf)),
    adopt: changes => thread.post(changes),
    runLong: input => long.run(input),
    stop: () => {
      long.stop()
      return thread.stop()
    },
  }
}

function openSession(sessions: Sessions, appId: string): Session {
  const state = sessions.open(appId)
  return {
    hasRoom: () => sessions.hasRoom(state),
    readAtOnce: (requests, protocol) => sessions.readAtOnce(state, requests, protocol),
    send: (requests, protocol, done) => sessions.execute(state, requests, protocol, done),
    execute: (requests, protocol) =>
      new Promise((resolve, reject) => {
        sessions.execute(state, requests, protocol, replies => {
          if (replies === undefined) reject(new FndError('outcome-unknown'))
          else resolve(replies)
        })
      }),
    close: () => sessions.leave(state),
  }
}
