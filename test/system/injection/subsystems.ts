/** The parts of a node into which faults are injected, by their files in `src`. */
export const subsystems = {
  http: /^http\//,
  gateway: /^gateway\//,
  balancer: /^lb\//,
  peers: /^cluster\/(link\/|forward|read-consistency)/,
  pool: /^exec\/pool\//,
  runner: /^exec\/[\w-]+\.ts$/,
  processes: /^exec\/process\/(?!init)/,
  logs: /^exec\/logs\/(?!thread\.)/,
  queue: /^queue\//,
  monitoring: /^(metrics|history)\/(?!thread\.)/,
  api: /^api\/(?!console|.*\.d\.ts)/,
}

export function subsystemOf(file: string): string | undefined {
  return Object.entries(subsystems).find(([, pattern]) => pattern.test(file))?.[0]
}

export interface Fault {
  /** `file:Class.method` */
  readonly method: string
  readonly nth: number | 'all'
}
