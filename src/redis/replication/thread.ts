/** The thread in which the leader executes Redis commands, for one epoch. */
import { FileTrust } from '../../store/disk/verified-reads.ts'
import { LmdbRedis } from '../../store/redis/lmdb.ts'
import { Abort } from '../data/failure.ts'
import { Executor } from './executor.ts'
import {
  type FromThread,
  failedCount,
  noCount,
  type ThreadStart,
  type ToThread,
} from './thread-messages.ts'

declare const self: Worker

let stored: LmdbRedis | undefined
let executor: Executor | undefined

function post(message: FromThread): void {
  self.postMessage(message)
}

function start({ path, trust, epoch, running, count }: ThreadStart): Executor {
  stored = new LmdbRedis(path, true, { trust: new FileTrust(trust) })
  return new Executor(epoch, {
    stored,
    wallMs: Date.now,
    monotonicMs: () => performance.now(),
    random: Math.random,
    onRun: (stream, batch) => {
      running[0] = stream
      running[1] = batch
    },
    onFault: (cause, operation, appId) =>
      post({ stack: (cause instanceof Error && cause.stack) || String(cause), operation, appId }),
    // Subscribers are known to the event loop, and a script needs their number at once.
    countSubscribers: (...subscribersOf) => {
      Atomics.store(count, 0, noCount)
      post({ subscribersOf })
      Atomics.wait(count, 0, noCount)
      const result = Atomics.load(count, 0)
      if (result !== failedCount) return result
      throw new Abort("ERR the command failed and changed nothing; see the leader's log")
    },
  })
}

self.onmessage = ({ data }: MessageEvent<ToThread>) => {
  if (data === 'stop') void Promise.resolve(stored?.close()).then(() => process.exit())
  else if ('path' in data) executor = start(data)
  else if (executor !== undefined) post(executor.turn(data))
}
