/** A thread in which the leader executes Redis commands: an epoch's passes, or long requests. */
import { FileTrust } from '../../store/disk/verified-reads.ts'
import { LmdbRedis } from '../../store/redis/lmdb.ts'
import { Abort } from '../data/failure.ts'
import { ScriptEngines } from '../lua/engines.ts'
import { Executor, type ExecutorPorts } from './executor.ts'
import { newCheckpoint } from './long/checkpoint.ts'
import { runLong } from './long/run.ts'
import {
  buffersOf,
  type FromThread,
  failedCount,
  noCount,
  type ThreadStart,
  type ToThread,
} from './thread-messages.ts'

declare const self: Worker

const burstRowsMin = 10_000

const engines = new ScriptEngines()
let file: LmdbRedis | undefined
let ports: ExecutorPorts | undefined
let checkpoint: (() => void) | undefined
let executor: Executor | undefined
let hadBurst = false

function post(message: FromThread): void {
  self.postMessage(message)
}

function start({ path, trust, epoch, running, count, isStopping, hasStarted }: ThreadStart): void {
  file = new LmdbRedis(path, true, { trust: new FileTrust(trust) })
  Atomics.store(hasStarted, 0, 1)
  ports = {
    stored: file,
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
  }
  if (epoch === undefined) checkpoint = newCheckpoint(file, isStopping)
  else executor = new Executor(epoch, ports)
}

/** Allocation triggers the garbage collector, so an idle thread would keep a burst's garbage. */
function collectAfterBurst(changedRowCount: number, isIdle: boolean): void {
  hadBurst ||= changedRowCount >= burstRowsMin
  if (!hadBurst || !isIdle || changedRowCount > burstRowsMin / 20) return
  hadBurst = false
  Bun.gc(true)
}

self.onmessage = ({ data }: MessageEvent<ToThread>) => {
  if (data === 'stop') void Promise.resolve(file?.close()).then(() => process.exit())
  else if ('path' in data) start(data)
  else if ('batches' in data) executor?.adopt(data)
  else if ('messages' in data) {
    if (executor === undefined) return
    post(executor.pass(data))
    collectAfterBurst(executor.changedRowCount, data.messages === '')
  } else if (ports !== undefined) {
    const result = runLong(data, { ...ports, checkpoint }, engines)
    self.postMessage(result, buffersOf(result))
    // A refused request's garbage would get the next one refused for lack of memory too.
    if ('refusal' in result) Bun.gc(true)
  }
}
