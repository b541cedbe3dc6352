/** The parts of a node into which faults are injected, by their files in `src`. */
export const subsystems = {
  http: /^http\//,
  gateway: /^gateway\//,
  balancer: /^lb\//,
  peers: /^cluster\/(link\/|forward|read-consistency)/,
  pool: /^exec\/pool\//,
  runner: /^exec\/[\w-]+\.ts$/,
  processes: /^exec\/process\/(?!init|probe)/,
  logs: /^logs\/(local\/(?!thread\.)|instance-watch)/,
  services: /^exec\/service\/(?!preload|package-manager)/,
  containers: /^exec\/docker\/(?!enter-network)/,
  schedules: /^queue\/schedules\//,
  queue: /^queue\//,
  monitoring: /^(metrics|history)\/(?!thread\.)/,
  api: /^api\/(?!console|.*\.d\.ts)/,
}

/** These subsystems have slow work of their own. All others share that of `functions`. */
export const workloads = ['functions', 'services', 'containers', 'schedules'] as const
export type Workload = (typeof workloads)[number]

export function subsystemOf(file: string): string | undefined {
  return Object.entries(subsystems).find(([, pattern]) => pattern.test(file))?.[0]
}

export interface Fault {
  /** `file:Class.method` */
  readonly method: string
  readonly nth: number | 'all'
}
