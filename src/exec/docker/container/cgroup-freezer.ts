/** Freezes and thaws a container's cgroup without its daemon. Needs root on the same machine. */
import { writeFileSync } from 'node:fs'
import { isSystemError } from '../../../linux/errors.ts'
import { cgroupOf, isInContainer, readIfPresent } from '../resources/usage.ts'
import type { LocalContainer } from './signals.ts'

const versions = [
  { controller: 'freezer', file: 'freezer.state', frozen: 'FROZEN', thawed: 'THAWED' },
  { controller: '', file: 'cgroup.freeze', frozen: '1', thawed: '0' },
] as const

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
