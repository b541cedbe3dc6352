/**
 * Notes in the output of a process, once for each limit, that it has reached that limit. Nothing is
 * polled: the kernel reports a fork that a cgroup has refused, and for the other limits the only
 * sign is an error message.
 */
import { contain } from '../../../base/faults.ts'
import { isSystemError } from '../../../linux/errors.ts'
import { hasSymptomOf, reachedLimitNote } from '../../../model/services/reached-limits.ts'
import type { DirectoryWatches, Watcher } from '../../files/directory-watches.ts'
import type { Cgroup } from '../cgroups/cgroup.ts'
import type { PidsFacts, PidsLimit } from './pids-limit.ts'

export interface WatchedLimits {
  readonly pids: PidsLimit
  readonly enforcedBy: PidsFacts['enforcedBy']
  readonly openFilesMax: number
}

/** Bounds the cost of a flood of output. */
const scannedBytesMax = 8192
const filesAdvice = 'close unused files and sockets, or raise FND_MAX_OPEN_FILES'
const unit = { operation: 'checking the limits of an instance' }
const decoder = new TextDecoder()

export class LimitWatch implements Watcher {
  readonly #limits: WatchedLimits
  readonly #watches: DirectoryWatches
  readonly #note: (text: string) => void
  readonly #reported = new Set<'pids' | 'nofile'>()
  #cgroup: Cgroup | undefined

  constructor(limits: WatchedLimits, watches: DirectoryWatches, note: (text: string) => void) {
    this.#limits = limits
    this.#watches = watches
    this.#note = note
    if (limits.pids.note !== undefined) note(limits.pids.note)
  }

  /** Must be called once the process is in its final cgroup. */
  follow(cgroup: Cgroup | undefined): void {
    this.#cgroup = cgroup
    const path = cgroup?.pidsEventsPath
    // If the kernel refuses the watch, an error message or the exit still causes a check.
    if (path !== undefined) void this.#watches.add(this, [Buffer.from(path)])
    this.#checkCounter()
  }

  onChange(): void {
    contain(unit, () => this.#checkCounter())
  }

  onStderr(chunk: Uint8Array): void {
    const text = decoder.decode(chunk.subarray(0, scannedBytesMax))
    if (hasSymptomOf('nofile', text)) this.#report('nofile', false)
    if (!hasSymptomOf('pids', text)) return
    if (this.#limits.enforcedBy === 'rlimit') this.#report('pids', false)
    else this.#checkCounter()
  }

  /** Must be called before the cgroup is removed. The limit may be what has ended the process. */
  close(): void {
    this.#watches.remove(this)
    this.#checkCounter()
  }

  #checkCounter(): void {
    if (this.#reported.has('pids')) return
    try {
      if (this.#cgroup?.refusedForks()) this.#report('pids', true)
    } catch (cause) {
      // fnd itself may be out of descriptors.
      if (!isSystemError(cause)) throw cause
    }
  }

  #report(limit: 'pids' | 'nofile', isCounted: boolean): void {
    if (this.#reported.has(limit)) return
    this.#reported.add(limit)
    const { pids, openFilesMax } = this.#limits
    const [value, advice] = limit === 'pids' ? [pids.max, pids.advice] : [openFilesMax, filesAdvice]
    this.#note(reachedLimitNote({ subject: 'instance', limit, value, isCounted, advice }))
  }
}
