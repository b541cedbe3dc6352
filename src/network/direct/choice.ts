/** Chooses whether the kernel or the relay carries a container's connections to a name. Pure. */

export interface PathFacts {
  /** Undefined for the name of a replica group, and for one whose service is not stored yet. */
  readonly service: { readonly hasVolume: boolean; readonly failsOver: boolean } | undefined
  /** The instances of the service that are ready on this node. */
  readonly ready: readonly ReadyInstance[]
}

export interface ReadyInstance {
  /** False for a process, and for a container whose network fnd cannot enter. */
  readonly isContainer: boolean
  readonly isClientItself: boolean
  /** The result of a trial connection from the client. Undefined before the first one. */
  readonly isReachable: boolean | undefined
}

/** After `trial`, the caller makes a trial connection, and asks again. */
export type Path = 'direct' | 'relay' | 'trial'

export function choosePath({ service, ready }: PathFacts): Path {
  // The relay finds a group's primary, and lets requests finish before a stop without a volume.
  if (service === undefined || !service.hasVolume) return 'relay'
  // With failover, another node takes over while fnd is down. Writes to the old container would
  // then be lost.
  if (service.failsOver) return 'relay'
  // The relay waits for a start, reaches other nodes, and spreads connections over instances.
  const [instance, ...others] = ready
  if (instance === undefined || others.length > 0) return 'relay'
  if (!instance.isContainer || instance.isClientItself) return 'relay'
  if (instance.isReachable === undefined) return 'trial'
  return instance.isReachable ? 'direct' : 'relay'
}
