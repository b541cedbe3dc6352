/** The log lines that name a limit which an instance has reached. Pure. */

/** The advice is that for a container. */
const reachableLimits = {
  pids: {
    unit: 'processes and threads',
    advice: "raise pids_limit, up to the node's FND_MAX_SERVICE_PIDS",
    symptoms: [
      /(?:can't|cannot) fork/i,
      /(?:fork|thread|spawn).{0,80}(?:temporarily unavailable|EAGAIN)/i,
      /(?:temporarily unavailable|EAGAIN).{0,80}(?:fork|thread|spawn)/i,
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

export interface ReachedLimit {
  readonly subject: 'container' | 'instance'
  readonly limit: ReachableLimit
  readonly value: number
  /** The kernel counts only refused processes. For other limits, the output is the only sign. */
  readonly isCounted: boolean
  readonly advice?: string
}

export function hasSymptomOf(limit: ReachableLimit, output: string): boolean {
  return reachableLimits[limit].symptoms.some(one => one.test(output))
}

export function reachedLimitNote(reached: ReachedLimit): string {
  const { subject, limit, value, advice = reachableLimits[limit].advice } = reached
  const verb = reached.isCounted ? 'has' : 'seems to have'
  const { unit } = reachableLimits[limit]
  return `the ${subject} ${verb} reached its limit of ${value} ${unit}; ${advice}`
}

export function loweredLimitNote(limit: string, value: number, source: string): string {
  return `${limit} is lowered to ${value}, the most that ${source} allows`
}

/** Finds the last `reachedLimitNote` in the output of a failed start. */
export function reachedLimitHintFor(output: string): string | undefined {
  const note = /(?<=fnd: )the (?:container|instance) [a-z ]+ reached its limit of [ -~]+/g
  return output.match(note)?.at(-1)
}
