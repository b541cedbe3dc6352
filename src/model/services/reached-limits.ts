/** The log lines that name a limit which a container has reached, and the advice for each. Pure. */

export const reachableLimits = {
  pids: {
    unit: 'processes and threads',
    advice: "raise pids_limit, up to the node's FND_MAX_SERVICE_PIDS",
    symptoms: [
      /(?:can't|cannot) fork/i,
      /(?:fork|thread|spawn).{0,80}(?:temporarily unavailable|EAGAIN)/i,
      /(?:create|start) (?:new native|native|new OS|new) thread/i,
    ],
  },
  nofile: {
    unit: 'open files',
    advice: "raise nofile in ulimits, up to the node's FND_MAX_SERVICE_OPEN_FILES",
    symptoms: [/too many open files|no file descriptors available|\bEMFILE\b/i],
  },
  memlock: {
    unit: 'bytes of locked memory',
    advice: "raise memlock in ulimits, up to the node's FND_MAX_LOCKED_MEMORY",
    symptoms: [
      /(?:unable to|failed to|cannot) (?:mlock|lock.{0,20} memory)/i,
      /\bmlock.{0,40}(?:failed|cannot allocate)|memory is not locked/i,
    ],
  },
} as const

export type ReachableLimit = keyof typeof reachableLimits

/** The kernel counts only refused processes. For the other limits, the output is the only sign. */
export function reachedLimitNote(limit: ReachableLimit, value: number, isCounted: boolean): string {
  const { unit, advice } = reachableLimits[limit]
  const verb = isCounted ? 'has' : 'seems to have'
  return `the container ${verb} reached its limit of ${value} ${unit}; ${advice}`
}

/** Finds the last `reachedLimitNote` in the output of a failed start. */
export function reachedLimitHintFor(output: string): string | undefined {
  return output.match(/(?<=fnd: )the container [a-z ]+ reached its limit of [ -~]+/g)?.at(-1)
}
