/** Freezes and thaws a container's cgroup without its daemon. Needs root on the same machine. */
import { writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { isSystemError } from '../../../linux/errors.ts'
import { cgroupOf, isInContainer, readIfPresent } from '../resources/usage.ts'
import type { LocalContainer } from './signals.ts'

const versions = [
  { controller: 'freezer', file: 'freezer.state', frozen: 'FROZEN', thawed: 'THAWED' },
  { controller: '', file: 'cgroup.freeze', frozen: '1', thawed: '0' },
] as const
/** A process freezes only after a disk flush that it has begun. */
const freezeMsMax = 1000

export class CgroupFreezer {
  readonly #container: LocalContainer

  constructor(container: LocalContainer) {
    this.#container = container
  }

  /** False if the state cannot be read. */
  get isThawed(): boolean {
    const control = this.#findControl()
    return control !== undefined && readIfPresent(control.path)?.trim() === control.thawed
  }

  /** Resolves with true once all its processes stand still. Otherwise the cgroup is left thawed. */
  async freeze(): Promise<boolean> {
    const deadlineMs = performance.now() + freezeMsMax
    // Version 1 can stay in FREEZING until the state is written again.
    while (performance.now() < deadlineMs && this.set('frozen')) {
      if (this.#isFrozen) return true
      await Bun.sleep(1)
    }
    this.set('thawed')
    return false
  }

  /** Returns whether the state could be written. */
  set(state: 'frozen' | 'thawed'): boolean {
    const control = this.#findControl()
    if (control === undefined) return false
    try {
      writeFileSync(control.path, control[state])
      return true
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      return false
    }
  }

  get #isFrozen(): boolean {
    const { path = '', frozen } = this.#findControl() ?? {}
    // In version 2, the control file shows only what was requested.
    if (frozen === '1')
      return /^frozen 1$/m.test(readIfPresent(`${dirname(path)}/cgroup.events`) ?? '')
    return frozen !== undefined && readIfPresent(path)?.trim() === frozen
  }

  #findControl(): { path: string; frozen: string; thawed: string } | undefined {
    const { id, pid } = this.#container
    if (pid === undefined || !isInContainer(pid, id)) return undefined
    for (const { controller, file, ...states } of versions) {
      const dir = cgroupOf(pid, controller)
      if (dir !== undefined) return { path: `${dir}/${file}`, ...states }
    }
    return undefined
  }
}
