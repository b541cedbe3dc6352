/** An executor without threads or a log, with a clock that tests move. */
import { trialWork } from '../../../src/redis/data/work.ts'
import { ScriptEngines } from '../../../src/redis/lua/engines.ts'
import { Executor, type ExecutorPorts } from '../../../src/redis/replication/executor.ts'
import { type LongInput, runLong } from '../../../src/redis/replication/long/run.ts'
import {
  encodeOperation,
  type Link,
  type Operation,
  partId,
  partOf,
  pauseId,
  readAnswer,
} from '../../../src/redis/replication/messages.ts'
import type { EpochStart, PassInput } from '../../../src/redis/replication/passes.ts'
import { field, Reader, toBuffer, uint } from '../../../src/store/redis/codec.ts'
import { decodeRedisEntry, forEachEffect } from '../../../src/store/redis/entry.ts'
import { RedisMedium } from '../../sim/redis-medium.ts'

export const mib = 2 ** 20
export const limits = {
  appBytes: 64 * mib,
  valueBytes: mib,
  scriptSteps: 1e6,
  scriptMemoryBytes: 8 * mib,
}
const engines = new ScriptEngines()

/** An array is a transaction. */
type Line = string | readonly string[]

export interface ExecutorOptions extends Partial<EpochStart> {
  /** Gets the effects of each entry. */
  readonly stored?: RedisMedium
  readonly checkpoint?: () => void
}

export function openExecutor(options: ExecutorOptions = {}) {
  const { stored = new RedisMedium(), checkpoint, ...start } = options
  const clock = { ms: 0 }
  const faults: unknown[] = []
  const replies = new Map<number, readonly string[]>()
  /** The ids of the answers in the log. */
  const logged: number[] = []
  const pauses: [number, string | undefined][] = []
  const longInputs: LongInput[] = []
  const ports: ExecutorPorts = {
    stored,
    wallMs: () => clock.ms,
    monotonicMs: () => clock.ms,
    random: Math.random,
    onRun: () => {},
    onFault: (_cause, operation, appId) => faults.push([operation, appId]),
    countSubscribers: () => {
      clock.ms += 1000
      return 0
    },
  }
  const executor = new Executor(
    { epoch: 1, nowMs: 0, effects: '', limits, passBytes: 512 * 1024, trialWork, ...start },
    ports,
  )
  let apps: Map<string, string> | undefined = new Map(Object.entries({ a: '1', b: '1' }))
  let messages = ''
  let lastId = 0
  const parts = new Map<number, string>()
  const post = (operation: Operation, stream = 1) => {
    messages += uint(stream) + field(encodeOperation(operation))
  }
  /** Returns the id of the batch, and by default of its session. */
  const send = (
    appId: string,
    lines: readonly Line[],
    stream = 1,
    session = lastId + 1,
    link?: Link,
  ) => {
    const requests = lines.map(line =>
      typeof line === 'string'
        ? { command: line.split(' ') }
        : { transaction: line.map(command => command.split(' ')) },
    )
    const id = ++lastId
    const rest = { protocol: 2, wasWatching: false, waitedMs: 0 } as const
    post({ type: 'batch', session, id, appId, requests, link, ...rest }, stream)
    return id
  }
  const receive = (stream: number, answers: string, isLogged = false) => {
    for (const reader = new Reader(answers); reader.hasMore;) {
      const answer = readAnswer(reader)
      if (isLogged) logged.push(answer.id)
      if (answer.id === pauseId) pauses.push([stream, answer.retry[0]])
      else if (answer.id === partId) {
        const { batchId, isFirst, isLast, text } = partOf(answer)
        parts.set(batchId, isFirst ? text : parts.get(batchId) + text)
        if (isLast) receive(stream, parts.get(batchId) ?? '')
      } else if (answer.replies.length > 0) {
        const earlier = replies.get(answer.id) ?? []
        replies.set(
          answer.id,
          earlier.toSpliced(answer.offset ?? 0, answer.replies.length, ...answer.replies),
        )
      }
    }
  }
  /** Returns whether more work is waiting. */
  const pass = (given: Partial<PassInput> = {}) => {
    const longResults =
      given.longResults ??
      longInputs.splice(0).map(input => runLong(input, { ...ports, checkpoint }, engines))
    const flags = { isPartial: false, spareBytes: 2 ** 30, isWriteBehind: false }
    const output = executor.pass({
      messages,
      apps,
      longResults,
      durableSequence: -1,
      ...flags,
      ...given,
    })
    messages = ''
    apps = undefined
    longInputs.push(...(output.longInputs ?? []))
    const entry = output.entry === '' ? undefined : decodeRedisEntry(toBuffer(output.entry))
    if (entry?.type === 'pass') {
      const changes = new Map<string, string | undefined>()
      forEachEffect(entry.effects, (key, value) => changes.set(key, value))
      stored.pending = changes
      stored.commit()
      for (const parcel of entry.parcels) receive(...parcel, true)
    }
    for (const parcel of output.parcels) receive(...parcel)
    return output.wakeInMs === 0 || longInputs.length > 0
  }
  const finish = () => {
    while (pass());
  }
  const run = (appId: string, ...lines: Line[]) => {
    const id = send(appId, lines)
    finish()
    return replies.get(id)
  }
  return {
    stored,
    clock,
    faults,
    replies,
    logged,
    pauses,
    longInputs,
    post,
    send,
    pass,
    finish,
    run,
  }
}
