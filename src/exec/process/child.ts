/**
 * Reads the output and the exit status of a child that `Script` cloned. Bun does not know these
 * children, so fnd reaps them itself.
 */

import { closeSync } from 'node:fs'
import { constants } from 'node:os'
import { assert } from '../../base/errors.ts'
import { contain, reportFault } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import { whenExited } from '../../linux/readable.ts'
import { reap, type WaitStatus } from '../../linux/syscall.ts'
import { reportsFullHeap, withoutJavaNotice } from './languages/heaps.ts'

export type OutputReceiver = (
  stream: 'stdout' | 'stderr',
  chunk: Uint8Array,
) => void | Promise<void>

export interface ChildExit {
  readonly code: number | null
  readonly signal: string | null
}

const retryMs = 10
const tailBytesMax = 2048
const loggingUnit = { operation: 'logging output' }

interface Waiter {
  readonly resolve: (status: WaitStatus) => void
  readonly cancel: () => void
}

export class Reaper {
  readonly #waiting = new Map<number, Waiter>()

  wait(pid: number): Promise<WaitStatus> {
    return new Promise(resolve => this.#watch(pid, resolve))
  }

  #watch(pid: number, resolve: Waiter['resolve']): void {
    const cancel = whenExited(pid, () => {
      // A tracer can keep an exited child from being reaped, and the event would repeat at once.
      const cancelRetry = systemClock.after(retryMs, () => this.#watch(pid, resolve))
      this.#waiting.set(pid, { resolve, cancel: cancelRetry })
      this.check(pid)
    })
    this.#waiting.set(pid, { resolve, cancel })
  }

  /** True if the child has exited, which also resolves `wait`. */
  check(pid: number): boolean {
    const waiter = this.#waiting.get(pid)
    if (waiter === undefined) return true
    const status = reap(pid)
    if (status === undefined) return false
    this.#waiting.delete(pid)
    waiter.cancel()
    waiter.resolve(status)
    return true
  }
}

export class Child {
  readonly pid: number
  /** Settles when the process is gone. Never rejects. */
  readonly exited: Promise<ChildExit>
  /** Settles when the child's output is delivered or abandoned. */
  readonly drained: Promise<void>
  /** Sees each chunk of stderr after the receiver. */
  onStderr: ((chunk: Uint8Array) => void) | undefined
  /** Whether Node has reported on stderr that its heap is full. */
  hasFullHeap = false
  #receiver: OutputReceiver | undefined
  /** The notes that came before the receiver. */
  readonly #earlyNotes: string[] = []
  #tail = Buffer.alloc(0)
  #hasExited = false
  readonly #readers: { cancel(): Promise<void> }[] = []
  readonly #reaper: Reaper

  constructor(pid: number, fds: { stdout: number; stderr: number }, reaper: Reaper) {
    this.pid = pid
    this.#reaper = reaper
    this.exited = reaper.wait(pid).then(({ code, signal }) => {
      this.#hasExited = true
      return { code, signal: signal === null ? null : signalName(signal) }
    })
    const pumped = [this.#pump('stdout', fds.stdout), this.#pump('stderr', fds.stderr)]
    this.drained = Promise.all(pumped).then(() => undefined)
  }

  get hasExited(): boolean {
    return this.#hasExited
  }

  /** The last bytes of the child's stderr, for the error of a failed start. */
  get tail(): string {
    // The runtime's marks (\x1e call id \x1f) mean nothing to a reader.
    const parts = this.#tail.toString().split('\x1e')
    return parts
      .map(part => part.slice(part.indexOf('\x1f') + 1))
      .join('')
      .trim()
  }

  deliverTo(receiver: OutputReceiver): void {
    this.#receiver = receiver
    for (const text of this.#earlyNotes.splice(0)) this.note(text)
  }

  /** Adds a line of fnd's own to the child's stderr. */
  note(text: string): void {
    if (this.#receiver === undefined) return void this.#earlyNotes.push(text)
    const isInLine = this.#tail.length > 0 && this.#tail.at(-1) !== 0x0a
    void this.#deliver('stderr', Buffer.from(`${isInLine ? '\n' : ''}fnd: ${text}\n`))
  }

  /** Safe from pid reuse: the pid is reserved until fnd reaps the child. */
  kill(signal: 'SIGHUP' | 'SIGTERM' | 'SIGKILL'): void {
    if (this.#reaper.check(this.pid)) return
    process.kill(this.pid, signal)
  }

  /** Stops reading, and discards the rest of its output. */
  async abandonOutput(): Promise<void> {
    for (const reader of this.#readers) await reader.cancel().catch(endOfTerminal)
  }

  async #pump(name: 'stdout' | 'stderr', fd: number): Promise<void> {
    const reader = Bun.file(fd).stream().getReader()
    this.#readers.push(reader)
    for (;;) {
      const { done, value } = await reader.read().catch(endOfTerminal)
      if (done) break
      const chunk = withoutJavaNotice(value)
      if (chunk.length === 0) continue
      const delivered = this.#deliver(name, chunk)
      if (name === 'stderr') this.hasFullHeap ||= reportsFullHeap(chunk)
      if (name === 'stderr') contain(loggingUnit, () => this.onStderr?.(chunk))
      await delivered
    }
    closeSync(fd)
    // Without a pidfd, this usually notices the exit before the next poll does.
    this.#reaper.check(this.pid)
  }

  async #deliver(name: 'stdout' | 'stderr', chunk: Uint8Array): Promise<void> {
    if (name === 'stderr') this.#tail = Buffer.concat([this.#tail, chunk]).subarray(-tailBytesMax)
    try {
      await this.#receiver?.(name, chunk)
    } catch (cause) {
      // Reading goes on, or the process would block on its next write.
      reportFault(cause, loggingUnit)
    }
  }
}

/** Reading a terminal that no process has open fails with EIO, which is treated as its end. */
function endOfTerminal(cause: NodeJS.ErrnoException): { done: true; value: undefined } {
  if (cause.code !== 'EIO') throw cause
  return { done: true, value: undefined }
}

/** `signal` is the kernel's number. */
export function signalName(signal: number): string {
  const found = Object.entries(constants.signals).find(([, number]) => number === signal)
  assert(found !== undefined || signal > 31, 'the first 31 signals have names')
  return found?.[0] ?? `signal ${signal}`
}
