/** Decides the process limit and the ulimits of a service's container. Pure. */
import type { HostConfig } from 'dockerode'
import type { DockerConfig } from '../../../config/docker.ts'
import type { VariableName } from '../../../config/variables.ts'
import { loweredLimitNote } from '../../../model/services/reached-limits.ts'
import type { Ulimit, UlimitName } from '../../../model/services/ulimits.ts'
import type { ServiceSettings } from '../../../model/settings/settings.ts'

export interface ServiceLimits {
  readonly pids: number
  readonly ulimits: readonly Ulimit[]
  /** A line for the service's log about each limit that is lower than the service asked for. */
  readonly notes: readonly string[]
}

export interface LimitFacts {
  readonly config: DockerConfig
  /** The limit on open files for a service that asks for none. */
  readonly openFiles: number
  /** fnd's own hard limit. The daemon can exceed it on most hosts, but not inside a container. */
  readonly hostMaxOf: (name: UlimitName) => number
  /**
   * Set after the daemon has refused limits that only the operator's maxima had capped. `hostMaxOf`
   * then caps them too.
   */
  readonly isCappedByHost: boolean
}

type Maximum = readonly [value: number, source: VariableName | 'the host']

/** The default of Linux since 5.16. */
const lockedBytesDefault = 8 * 1024 * 1024

export function pidsLimitOf({ pidsLimit }: ServiceSettings, { services }: DockerConfig): number {
  return Math.min(pidsLimit ?? services.pidsDefault, services.pidsMax)
}

export function serviceLimitsOf(settings: ServiceSettings, facts: LimitFacts): ServiceLimits {
  const pids = pidsLimitOf(settings, facts.config)
  const notes: string[] = []
  if (pids < (settings.pidsLimit ?? 0))
    notes.push(loweredLimitNote('pids_limit', pids, 'FND_MAX_SERVICE_PIDS'))
  const ulimits = new Map(defaultUlimitsOf(facts).map(one => [one.name, one]))
  for (const { name, soft, hard } of settings.ulimits ?? []) {
    const maximum = maximumOf(name, facts)
    const [max] = maximum
    if (hard > max) notes.push(loweredLimitNote(`${name} in ulimits`, ...maximum))
    ulimits.set(name, { name, soft: Math.min(soft, max), hard: Math.min(hard, max) })
  }
  return { pids, ulimits: [...ulimits.values()], notes }
}

function defaultUlimitsOf({ config, openFiles, hostMaxOf }: LimitFacts): Ulimit[] {
  const { lockedBytesMax, openFilesMax } = config.services
  const usual = Math.min(lockedBytesDefault, hostMaxOf('memlock'), lockedBytesMax)
  const locked = Math.max(usual, config.lockedMemoryBytesMax)
  const files = Math.min(openFiles, openFilesMax)
  return [
    { name: 'nofile', soft: files, hard: files },
    { name: 'memlock', soft: locked, hard: locked },
  ]
}

function maximumOf(name: UlimitName, { config, hostMaxOf, isCappedByHost }: LimitFacts): Maximum {
  const maxima: Partial<Record<UlimitName, Maximum>> = {
    nofile: [config.services.openFilesMax, 'FND_MAX_SERVICE_OPEN_FILES'],
    memlock: [config.services.lockedBytesMax, 'FND_MAX_LOCKED_MEMORY'],
    sigpending: [config.pendingSignalsMax, 'FND_MAX_PENDING_SIGNALS'],
    msgqueue: [config.messageQueueBytesMax, 'FND_MAX_MESSAGE_QUEUE'],
  }
  const ofOperator = maxima[name]
  const ofHost = isCappedByHost ? hostMaxOf(name) : Infinity
  return ofOperator !== undefined && ofOperator[0] <= ofHost ? ofOperator : [ofHost, 'the host']
}

export function withServiceLimits(host: HostConfig, { pids, ulimits }: ServiceLimits): HostConfig {
  const encode = (value: number): number => (value === Infinity ? -1 : value)
  const others = host.Ulimits?.filter(({ Name }) => !ulimits.some(one => one.name === Name)) ?? []
  const own = ulimits.map(one => ({
    Name: one.name,
    Soft: encode(one.soft),
    Hard: encode(one.hard),
  }))
  return { ...host, PidsLimit: pids, Ulimits: [...own, ...others] }
}
