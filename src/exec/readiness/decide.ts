/**
 * Decides when a service is ready, and whether visitors get in. `instance.ts` carries out the step
 * that `decideReadiness` names, adds the result to the facts, and asks again. Pure.
 */
import type { Reaction } from './protocol.ts'

export interface ReadinessFacts {
  readonly tcpPorts: readonly number[]
  readonly opensAnyPort: boolean
  /** The service publishes UDP, and has no TCP port to wait for. */
  readonly hasOnlyUdp?: boolean
  /** The setting `port`. */
  readonly namedPort: number | undefined
  /** The value of `$PORT`, which fnd chooses if no port is named. */
  readonly port: number
  /** A published TCP port leads to `namedPort`. */
  readonly isPortPublished?: boolean
  readonly hasHealthPath: boolean
  /** Whether the service had a trigger when this start began. */
  readonly hadTrigger: boolean
  /**
   * Whether a trigger opens a `port` that is also a private port: when the start ended, and now.
   * Undefined for any other port.
   */
  readonly sharing: { readonly atStart: boolean; readonly now: boolean } | undefined
  /** The instance starts in a rollout, so its failure leaves the old version in place. */
  readonly isStandby: boolean
  /** Undefined if this node knows no previous instance. */
  readonly predecessorSpokeHttp: boolean | undefined
  readonly found: Findings
}

/** The results of the steps so far. */
export interface Findings {
  readonly passedWaits: number
  readonly briefProbe?: Reaction
  readonly probe?: Reaction
  /** The last probe of a port that was silent when the start ended. */
  readonly laterProbe?: Reaction
  readonly listensOnPort?: boolean
}

/** A wait either passes, or fails the start. */
type Wait =
  | { readonly do: 'wait-for-private-port' | 'wait-for-http-port'; readonly port: number }
  | { readonly do: 'wait-for-health' | 'wait-until-settled' }

export type Step =
  | Wait
  | { readonly do: 'probe-briefly' | 'probe-while-busy' | 'probe' }
  | { readonly do: 'look-for-http-port' | 'fail-without-http' }

export interface Admission {
  readonly do: 'serve'
  /** The start has found a web server. */
  readonly servesHttp: boolean
  /** Whether the start ends with a request for a page, and fails without a response. */
  readonly page: 'required' | 'optional' | 'none'
  readonly admitsVisitors: boolean
  /** See `TcpPorts.speaksHttp`. */
  readonly speaksHttp: boolean | undefined
  /** The port has been silent, so it is probed again from time to time, and before a successor. */
  readonly needsProbe: boolean
}

export function decideReadiness(facts: ReadinessFacts): Step | Admission {
  const { opensAnyPort, sharing, found } = facts
  const wait = waitsOf(facts)[found.passedWaits]
  if (wait !== undefined) return wait
  // A trigger that is added later opens such a port without a restart.
  if (!opensAnyPort && sharing?.atStart === false && found.briefProbe === undefined)
    return { do: 'probe-briefly' }
  const http = decideHttp(facts)
  return typeof http === 'boolean' ? admissionOf(facts, http) : http
}

export function hasPrivatePorts({ tcpPorts, opensAnyPort, hasOnlyUdp }: ReadinessFacts): boolean {
  return opensAnyPort || tcpPorts.length > 0 || hasOnlyUdp === true
}

/** A port is published for protocols other than HTTP, so its silence is no sign of a slow site. */
export function expectsOtherProtocol(facts: ReadinessFacts): boolean {
  return facts.isPortPublished === true && !facts.hadTrigger && !facts.predecessorSpokeHttp
}

function waitsOf({ tcpPorts, opensAnyPort, namedPort }: ReadinessFacts): Wait[] {
  const health: Wait = { do: 'wait-for-health' }
  const ports = tcpPorts.map((port): Wait => ({ do: 'wait-for-private-port', port }))
  if (opensAnyPort && namedPort !== undefined)
    ports.push({ do: 'wait-for-http-port', port: namedPort })
  // The check runs twice, because an entry point may replace a temporary server in between.
  if (opensAnyPort && ports.length === 0) return [health, { do: 'wait-until-settled' }, health]
  return [...ports, health]
}

/** Returns whether the service is a web server, or the step that finds that out. */
function decideHttp(facts: ReadinessFacts): Step | boolean {
  const { opensAnyPort, tcpPorts, namedPort, port, sharing, hasHealthPath, found } = facts
  if (opensAnyPort) return namedPort !== undefined && decideProtocol(facts)
  // Visitors must not reach a private port only because it speaks HTTP.
  if (tcpPorts.includes(port))
    return namedPort === port && sharing?.atStart === true && decideProtocol(facts)
  if (!hasPrivatePorts(facts) || hasHealthPath || namedPort !== undefined) return true
  return found.listensOnPort ?? { do: 'look-for-http-port' }
}

function decideProtocol(facts: ReadinessFacts): Step | boolean {
  const { hasHealthPath, isStandby, predecessorSpokeHttp, hadTrigger, found } = facts
  // A new version that does not respond must fail, instead of taking the site down.
  if (hasHealthPath || (isStandby && (predecessorSpokeHttp ?? hadTrigger))) return true
  if (found.probe === undefined)
    return { do: expectsOtherProtocol(facts) ? 'probe-while-busy' : 'probe' }
  if (found.probe === 'http') return true
  return predecessorSpokeHttp || found.probe === 'refused' ? { do: 'fail-without-http' } : false
}

function admissionOf(facts: ReadinessFacts, servesHttp: boolean): Admission {
  const { opensAnyPort, sharing, found } = facts
  const reaction = found.laterProbe ?? found.probe ?? found.briefProbe
  const speaksHttp = servesHttp || reaction === 'http'
  const opensLater = found.briefProbe !== undefined && found.briefProbe !== 'other'
  return {
    do: 'serve',
    servesHttp,
    page: pageOf(facts, servesHttp),
    admitsVisitors: (speaksHttp || opensLater) && sharing?.now !== false,
    speaksHttp: opensAnyPort || sharing?.now ? speaksHttp : undefined,
    needsProbe: reaction !== undefined && reaction !== 'http' && reaction !== 'other',
  }
}

function pageOf(facts: ReadinessFacts, servesHttp: boolean): Admission['page'] {
  if (facts.hasHealthPath) return 'required'
  if (!servesHttp) return 'none'
  // The page of a proxy may need a sibling that starts only after the proxy.
  return facts.found.probe === 'http' && !facts.isStandby ? 'optional' : 'required'
}
