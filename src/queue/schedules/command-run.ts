/** What the queue needs of the part that runs the commands of schedules. */

export interface CommandRun {
  readonly fnId: string
  readonly callId: string
  /** A command line for a shell. */
  readonly command: string
  /** Whether it runs in the container that serves, and not in a new one. */
  readonly enters: boolean
  readonly env: Readonly<Record<string, string>>
  /** When the call became due, on the wall clock. */
  readonly dueMs: number
  readonly timeoutMs: number
  /** Aborted when the call is cancelled, or given to another node. */
  readonly signal: AbortSignal
  /** Called just before the start, which must not happen if this returns false. */
  tryStart(): boolean
}

export interface CommandEnd {
  /** `''` after exit code 0. */
  readonly error: string
  /** Why fnd has stopped it. It then runs again, without using up an attempt. */
  readonly interruption?: string
}

/** Resolves with undefined if it has not begun, and is to be offered again. */
export type RunCommand = (run: CommandRun) => Promise<CommandEnd | undefined>
