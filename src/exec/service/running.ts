/** What a service needs of a started command, whether that is a process or a container. */

import type { Exit } from '../driver.ts'
import type { Child, OutputReceiver } from '../process/child.ts'
import type { Env } from '../process/specs/environment.ts'
import type { CommandInput, Stdio, WindowSize } from '../process/stdio.ts'
import type { HeldFiles } from './held-files.ts'
import type { WritableDir } from './written.ts'

export interface CommandOptions {
  /** The instance id under which the command's output is logged. */
  readonly id: string
  /** Variables that override the config. */
  readonly env?: Env
  readonly onOutput?: OutputReceiver
  /** Set for a command that is not one of the service's process types. */
  readonly oneOff?: {
    /** The command for a shell. */
    readonly line: string
    /**
     * This field and the next two are for `fnd exec`: the command as its caller gave it, and its
     * input.
     */
    readonly words?: readonly string[]
    readonly terminal?: WindowSize | undefined
    readonly stdio?: Stdio
  }
}

export interface RunningCommand {
  readonly child: Pick<Child, 'pid' | 'exited' | 'hasExited' | 'deliverTo' | 'kill'>
  /** Settles when all its processes are gone. */
  readonly released: Promise<Exit>
  /** The address of a container. */
  readonly hostname?: string | undefined
  /** The input of a one-off command that cannot inherit a descriptor from fnd. */
  readonly input?: CommandInput | undefined
  stopReason?: string | undefined
  stop(graceMs: number): Promise<void>
  kill(): void
  /** The command's processes, including daemons. Empty if fnd cannot see them. */
  pids(): number[]
  outOfMemoryKills(): number
  memoryBytes(): number | undefined
  cpuMs(): number | undefined
}

/** The files that a command writes outside its volumes. */
export interface CommandFiles {
  open(pid: number): readonly WritableDir[]
  remove(): void
  /** Keeps the files readable after the exit. Present only if delaying `remove` is not enough. */
  hold?(): HeldFiles | undefined
}
