/** The states of a service's process types, as the server, the CLI and the console name them. */

/** The worst comes first. */
export const serviceStates = [
  'down',
  'crashing',
  'unhealthy',
  'waiting',
  'unknown',
  'starting',
  'stopping',
  'up',
  'sleeping',
  'finished',
  'stopped',
] as const
export type ServiceState = (typeof serviceStates)[number]

interface Described {
  /** `app/name` */
  readonly function: string
  readonly type: string
  readonly state: ServiceState
  readonly reason: string
}

/** Whether something that should run does not, and may need an operator. */
export function isTrouble({ state }: Pick<Described, 'state'>): boolean {
  return ['down', 'crashing', 'unhealthy', 'waiting'].includes(state)
}

export function worstFirst<T extends Pick<Described, 'state'>>(all: readonly T[]): T[] {
  return all.toSorted((a, b) => serviceStates.indexOf(a.state) - serviceStates.indexOf(b.state))
}

/** `shop/web`, or `worker of shop/web`. */
export function serviceName(one: Described): string {
  return one.type === 'web' ? one.function : `${one.type} of ${one.function}`
}

export function serviceText(one: Described): string {
  return `${serviceName(one)} is ${one.state}: ${one.reason}`
}

/** In the reason of a start that its health command has failed. Peers send only that text. */
export const notPassedText = 'did not pass'

/** Procfiles list these for commands that are run by hand or once, so they are expected to exit. */
export function isOneOffType(type: string): boolean {
  return ['postdeploy', 'migrate', 'console'].includes(type)
}
