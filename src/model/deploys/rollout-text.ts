/** A function's rollout as the API shows it, and in words for the command line and the console. */
export interface ShownRollout {
  readonly state: 'running' | 'failed'
  readonly reason?: string | undefined
}

export function rolloutText({ state, reason }: ShownRollout): string {
  return state === 'running'
    ? 'running; the version from before the last change serves until the new one is ready'
    : `failed (${reason}); the version from before the last change keeps serving`
}

/**
 * Describes a rollout that waits for a volume, which the scheduled command of `callId` is using.
 */
export function commandWaitText(callId: string): string {
  return `waiting for a scheduled command, while the old version serves; to stop the command: fnd calls cancel ${callId}`
}
