/**
 * Finds the exception of a failed call. An FDK reports it in its response. After a crash, or if a
 * framework caught it and responded with 500, it is only in what the instance printed.
 */

import { exceptionLine, scannedLengthMax } from '../../base/exception-line.ts'
import type { Clock } from '../../base/time/clock.ts'
import type { ActiveCall } from '../../exec/calls/active-call.ts'
import { codeOf } from '../../exec/calls/call.ts'
import { beginsTraceback, causeOfFailedStart, type Recognized, recognize } from './recognize.ts'

export interface ExceptionsDeps {
  readonly clock: Pick<Clock, 'monotonicMs'>
}

export type FailedCall = Pick<
  ActiveCall,
  'id' | 'arrivedMs' | 'outcome' | 'exception' | 'startFailure'
> & {
  readonly running: { readonly name: string } | null
}

interface Printed extends Recognized {
  /** `''` if it may be that of any running call. */
  readonly callId: string
  readonly atMs: number
}

interface InstanceExceptions {
  readonly printed: Printed[]
  isInTraceback: boolean
}

const instancesMax = 256
const printedMax = 128
/** Output and responses travel apart, and some frameworks print after they have responded. */
const outputWaitMs = 25
/** What is printed later than this after a call has another cause. */
const lateMsMax = 1000

const decoder = new TextDecoder()

export class Exceptions {
  readonly #deps: ExceptionsDeps
  /** The instance that printed one last is at the end. */
  readonly #instances = new Map<string, InstanceExceptions>()

  constructor(deps: ExceptionsDeps) {
    this.#deps = deps
  }

  /** Reads a line of stderr. `callId` is `''` unless the line's call is certain. */
  read(instanceId: string, callId: string, bytes: Uint8Array): void {
    const line = Bun.stripANSI(decoder.decode(bytes.subarray(0, scannedLengthMax))).trimEnd()
    if (beginsTraceback(line)) {
      this.#touch(instanceId).isInTraceback = true
      return
    }
    const endsTraceback = this.#instances.get(instanceId)?.isInTraceback && /^\S/.test(line)
    const text = endsTraceback ? exceptionLine(line) : undefined
    const found = text === undefined ? recognize(line) : ({ text, kind: 'thrown' } as const)
    if (found === undefined) return
    const instance = this.#touch(instanceId)
    instance.isInTraceback = false
    const atMs = this.#deps.clock.monotonicMs()
    instance.printed.push({ ...found, callId: found.kind === 'thrown' ? callId : '', atMs })
    if (instance.printed.length > printedMax) instance.printed.shift()
  }

  /** The exception of this very call, or the one that ended its instance. */
  async ofCall(call: FailedCall): Promise<string | undefined> {
    if (call.exception !== undefined) return call.exception
    await Bun.sleep(outputWaitMs)
    const printed = this.#printedBy(call.running?.name, call.arrivedMs, Infinity)
    return choose(printed, call.id, codeOf(call.outcome) === 'function-died')
  }

  /**
   * For a function's last error, which is seldom read: returns a lookup to be made later. It also
   * accepts an exception that may be that of a concurrent call.
   */
  lookupFor({
    id,
    exception,
    startFailure,
    running,
    arrivedMs,
  }: FailedCall): () => string | undefined {
    const instanceId = running?.name
    const untilMs = this.#deps.clock.monotonicMs() + lateMsMax
    return () => {
      if (startFailure !== undefined) return causeOfFailedStart(startFailure)
      return exception ?? choose(this.#printedBy(instanceId, arrivedMs, untilMs), id, true)
    }
  }

  #printedBy(instanceId: string | undefined, fromMs: number, untilMs: number): readonly Printed[] {
    const printed = this.#instances.get(instanceId ?? '')?.printed ?? []
    return printed.filter(({ atMs }) => atMs >= fromMs && atMs <= untilMs)
  }

  #touch(instanceId: string): InstanceExceptions {
    const instances = this.#instances
    const instance = instances.get(instanceId) ?? { printed: [], isInTraceback: false }
    instances.delete(instanceId)
    instances.set(instanceId, instance)
    const [oldest = ''] = instances.keys()
    if (instances.size > instancesMax) instances.delete(oldest)
    return instance
  }
}

function choose(all: readonly Printed[], id: string, takesShared: boolean): string | undefined {
  const printed = all.filter(({ callId }) => callId === id || (takesShared && callId === ''))
  return (printed.findLast(({ kind }) => kind !== 'exit') ?? printed.at(-1))?.text
}
