/**
 * Decides when a service that declares no port has started. It may be a server or a worker, and
 * nothing says which. docs/internals/instances.md lists the rules. Pure.
 */
import type { ImageProgram } from '../../model/images/entry-point.ts'
import type { ServiceSettings } from '../../model/settings/settings.ts'

export interface Expectation {
  /** The ports on which the previous instance has listened. */
  readonly formerPorts: readonly number[]
  /** The service runs the program of an image with an `EXPOSE`, and is not known to be a worker. */
  readonly isLikelyServer: boolean
  readonly hasHealthCommand: boolean
  /**
   * The instance replaces a server with the same command, and only a port can show that it works.
   */
  readonly mustListen: boolean
}

export interface Observation {
  /** The ports on which the container listens, apart from those on its loopback. */
  readonly ports: readonly number[]
  readonly ageMs: number
  /** The time since `ports` has changed. */
  readonly stableMs: number
  /** The time since the container last used a notable share of a core. */
  readonly idleMs: number
  /** The time since the container's main process was a shell, as it is during init scripts. */
  readonly sinceScriptMs: number
}

/** Servers such as gunicorn listen first, and then load the code that may crash. */
const quietMs = 1000
/** As long as a rollout watches the workers of a Procfile. */
export const stayUpMs = 5000
const likelyServerQuietMs = 15_000
/** A service that is busy for longer is taken to do its work. */
export const busyMsMax = 30_000
/** A script that is idle after this time is more likely a worker's loop than an init script. */
const patienceMs = 60_000

/** A service that uses more of a core than this is busy. */
export const busyShare = 0.05

export function hasSettled(expected: Expectation, seen: Observation): boolean {
  const { formerPorts, isLikelyServer, hasHealthCommand, mustListen } = expected
  const { ports, ageMs, idleMs, sinceScriptMs } = seen
  if (ports.length > 0) return hasHealthCommand || hasAllPorts(formerPorts, seen)
  if (mustListen) return false
  const isIdle = idleMs >= quietMs
  if (isIdle && ageMs >= patienceMs) return true
  if (formerPorts.length > 0) return false
  // The check of a database also passes on the temporary server of its init scripts.
  if (hasHealthCommand) return (isLikelyServer ? sinceScriptMs : ageMs) >= quietMs
  if (isLikelyServer) return isIdle && sinceScriptMs >= likelyServerQuietMs
  return ageMs >= stayUpMs && (isIdle || ageMs >= busyMsMax)
}

function hasAllPorts(formerPorts: readonly number[], seen: Observation): boolean {
  const { ports, stableMs, idleMs } = seen
  const calmMs = Math.min(stableMs, idleMs)
  if (formerPorts.some(port => !ports.includes(port)))
    return calmMs >= likelyServerQuietMs || stableMs >= busyMsMax
  return calmMs >= quietMs || stableMs >= (formerPorts.length > 0 ? stayUpMs : busyMsMax)
}

/** Whether the image's `EXPOSE` and `HEALTHCHECK` were written for what the service runs. */
export function runsOwnProgram(service: ServiceSettings, { cmd }: ImageProgram): boolean {
  if ((service.entrypointArgs ?? service.entrypoint) !== undefined) return false
  const words = service.args ?? service.commands?.web?.match(/\S+/g) ?? []
  const [first] = words
  if (first === undefined || first.startsWith('-')) return true
  return cmd.length > 0 && cmd.every((word, at) => word === words[at])
}
