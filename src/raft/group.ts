/** A promise-based interface to a Raft member, used by the rest of fnd. */
import { FndError } from '../base/errors.ts'
import type { ConfChange, CoreStatus } from './core/types.ts'
import type { Member } from './driver.ts'

export interface Applied {
  /** Log index of the change. */
  readonly index: number
  /** The state machine's result. */
  readonly result: unknown
}

export class Group {
  readonly #member: Member

  constructor(member: Member) {
    this.#member = member
  }

  status(): CoreStatus {
    return this.#member.status()
  }

  /**
   * Resolves once the entry is committed and applied locally. Rejects with `FndError`. With the
   * code `outcome-unknown` the entry may still be applied; with any other code it never will be.
   */
  propose(bytes: Uint8Array): Promise<Applied> {
    return new Promise((resolve, reject) => {
      this.#member.propose(bytes, (error, applied) => {
        if (applied !== undefined) resolve(applied)
        else reject(error)
      })
    })
  }

  /** Resolves once the entry is applied locally. Check `status` to see whether it took effect. */
  proposeConf(change: ConfChange): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#member.proposeConf(change, error => {
        if (error === undefined) resolve()
        else reject(error)
      })
    })
  }

  /**
   * Resolves once local reads see every write acknowledged on any node before the call.
   * Rejects with `no-leader` when that cannot be confirmed in time.
   */
  async read(timeoutMs: number): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs
    for (;;) {
      const leftMs = deadlineMs - performance.now()
      if (leftMs <= 0) throw new FndError('no-leader')
      if (await withTimeout(leftMs, done => this.#member.read(done))) return
      await this.#waitForChange(Math.min(50, leftMs))
    }
  }

  /** Waits for pending disk writes. The caller closes the log afterwards. */
  close(): Promise<void> {
    return new Promise(resolve => this.#member.close(resolve))
  }

  #waitForChange(timeoutMs: number): Promise<boolean> {
    return withTimeout(timeoutMs, done => {
      const unsubscribe = this.#member.onChange(() => {
        unsubscribe()
        done(true)
      })
      return unsubscribe
    })
  }
}

/**
 * Resolves with the value of `begin`'s callback. After `timeoutMs` it resolves with false, and
 * calls the cancel function that `begin` returned.
 */
function withTimeout(
  timeoutMs: number,
  begin: (done: (isOk: boolean) => void) => (() => void) | void,
): Promise<boolean> {
  return new Promise(resolve => {
    const timer = setTimeout(() => {
      cancel?.()
      resolve(false)
    }, timeoutMs)
    const cancel = begin(isOk => {
      clearTimeout(timer)
      resolve(isOk)
    })
  })
}
