/**
 * Shortens the scheduler time slice of the event loop and of its I/O threads. Since 6.12, Linux
 * lets a waking thread preempt the running one if its own slice is shorter. A replicated write
 * waits for the event loops and disks of several nodes in sequence; where these share CPUs with
 * functions or JIT compilers, waiting for a CPU dominates the write's 99th percentile.
 *
 * The event loop's slice is short only while the log is being written: short slices mean more
 * context switches, which would cost hot calls CPU time. Pool threads only wait for disks, so they
 * keep the short slice. Children inherit neither the slice nor a raised priority.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { SCHED_BATCH, SCHED_FLAG_RESET_ON_FORK, SCHED_NORMAL } from '../../linux/constants.ts'
import { isSystemError } from '../../linux/errors.ts'
import { syscall } from '../../linux/syscall.ts'

/** The shortest slice that Linux allows. */
const shortNs = 100_000n
/** The slice stays short for this long after the last write. */
const lingerMs = 20
/** How often to check for new threads, which the pool starts on demand. */
const poolCheckMs = 10_000
/** Thread names, as the runtime sets them. */
const poolThread = /^Bun Pool/

// uapi/linux/sched/types.h: struct sched_attr, with its size in kernels that support slices.
const attrBytes = 56
const attrAt = { policy: 4, flags: 8, runtime: 24 } as const

export class Slices implements Disposable {
  readonly #attr = new Uint8Array(attrBytes)
  readonly #view = new DataView(this.#attr.buffer)
  /** `none`: the kernel does not support slices, or the process has another scheduling policy. */
  #state: 'none' | 'usual' | 'short'
  readonly #usualNs: bigint
  #untilMs = 0
  #poolDueMs = 0
  #timer: NodeJS.Timeout | undefined

  /** May throw `StartError`, like any first use of `syscall`. */
  constructor() {
    // Kernels without slices report 0.
    this.#usualNs = this.#read(0) ? this.#view.getBigUint64(attrAt.runtime, true) : 0n
    this.#state = this.#usualNs > shortNs ? 'usual' : 'none'
  }

  /** Shortens the slice for the next `lingerMs`. Must run on the event loop's thread. */
  shorten(): void {
    if (this.#state === 'none') return
    const nowMs = performance.now()
    this.#untilMs = nowMs + lingerMs
    if (this.#state === 'short') return
    this.#state = this.#set(0, shortNs) ? 'short' : 'none'
    if (this.#state === 'none') return
    this.#restoreAfter(lingerMs)
    if (nowMs < this.#poolDueMs) return
    this.#poolDueMs = nowMs + poolCheckMs
    for (const id of poolThreads()) this.#set(id, shortNs)
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer)
    if (this.#state === 'short') this.#set(0, this.#usualNs)
    this.#state = 'none'
  }

  /** Reads a thread's attributes (0: this thread). False if its policy has no slices. */
  #read(thread: number): boolean {
    if (syscall('sched_getattr', thread, this.#attr, attrBytes, 0) !== 0) return false
    const policy = this.#view.getUint32(attrAt.policy, true)
    return policy === SCHED_NORMAL || policy === SCHED_BATCH
  }

  #set(thread: number, ns: bigint): boolean {
    // Read every time, because the operator may change priority and policy.
    if (!this.#read(thread)) return false
    const flags = this.#view.getBigUint64(attrAt.flags, true)
    this.#view.setBigUint64(attrAt.flags, flags | BigInt(SCHED_FLAG_RESET_ON_FORK), true)
    this.#view.setBigUint64(attrAt.runtime, ns, true)
    return syscall('sched_setattr', thread, this.#attr, 0) === 0
  }

  #restoreAfter(ms: number): void {
    this.#timer = setTimeout(() => {
      const leftMs = this.#untilMs - performance.now()
      if (leftMs > 0) return this.#restoreAfter(leftMs)
      this.#state = this.#set(0, this.#usualNs) ? 'usual' : 'none'
    }, ms)
    this.#timer.unref()
  }
}

function poolThreads(): number[] {
  return readdirSync('/proc/self/task').filter(isPoolThread).map(Number)
}

function isPoolThread(id: string): boolean {
  try {
    return poolThread.test(readFileSync(`/proc/self/task/${id}/comm`, 'latin1'))
  } catch (cause) {
    // The thread exited.
    if (isSystemError(cause)) return false
    throw cause
  }
}
