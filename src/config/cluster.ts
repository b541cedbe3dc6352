/** Cluster settings: joining, peer addresses, the number of voters, and timeouts. */

import { hostname } from 'node:os'
import { type Address, parseAddress, parseListen } from '../base/parse/address.ts'
import type { Reader } from './reader.ts'

export interface ClusterConfig {
  /** Peer addresses of nodes to join. If empty, a new data directory starts a new cluster. */
  readonly join: readonly Address[]
  /** What `fnd join-tokens create` printed; `''` for none. */
  readonly joinToken: string
  /** The address to listen on for peers. Port 0 means any free port. */
  readonly peerListen: Address
  /** The address that other nodes use; undefined: detected when joining. Port 0: the bound one. */
  readonly advertise: Address | undefined
  /** The node's display name. */
  readonly name: string
  /** The maximum number of voters: 1, 3, 5 or 7. */
  readonly votersMax: number
  /** A voter that is unresponsive for this long is replaced by a learner, if there is one. */
  readonly voterDeadAfterMs: number
  /** The minimum time without a message from the leader before an election starts. */
  readonly electionTimeoutMs: number
}

export interface ClusterFlags {
  readonly join?: string
  readonly joinToken?: string
  readonly peerListen?: string
  readonly advertise?: string
  readonly name?: string
}

const peerPortDefault = 8081
/** The default and maximum TTL of a join token. */
export const joinTokenTtlMsDefault = 24 * 3_600_000
export const joinTokenTtlMsMax = 30 * 24 * 3_600_000

/** `http` is where the HTTP API listens, if that is known. */
export function readCluster(
  read: Reader,
  flags: ClusterFlags,
  http: Address | undefined,
): ClusterConfig {
  const electionTimeoutMs = read.durationMs('FND_ELECTION_TIMEOUT')
  if (electionTimeoutMs < 100 || electionTimeoutMs > 60_000) {
    read.errors.push('FND_ELECTION_TIMEOUT: must be from 100ms to 60s, and the same on all nodes')
  }
  const voterDeadAfterMs = read.durationMs('FND_VOTER_DEAD_AFTER')
  if (voterDeadAfterMs < 2 * electionTimeoutMs) {
    read.errors.push('FND_VOTER_DEAD_AFTER: must be at least twice FND_ELECTION_TIMEOUT')
  }
  const votersMax = read.count('FND_VOTERS', { min: 1, max: 7 })
  if (votersMax % 2 === 0) read.errors.push(`FND_VOTERS: ${votersMax} is not 1, 3, 5 or 7`)
  return {
    join: readJoin(read, flags),
    joinToken: readJoinToken(read, flags),
    peerListen: readPeerListen(read, flags, http),
    advertise: readAdvertise(read, flags),
    name: readName(read, flags),
    votersMax,
    voterDeadAfterMs,
    electionTimeoutMs,
  }
}

function readJoin(read: Reader, flags: ClusterFlags): Address[] {
  return read.list('FND_JOIN', flags.join).flatMap(text => {
    const address = parseAddress(text, peerPortDefault)
    if (address !== undefined && address.port !== 0) return [address]
    read.errors.push(`--join: "${text}" is not host:port of a member, for example 10.0.0.1:8081`)
    return []
  })
}

/** Checks only the token's format; the cluster verifies it. */
function readJoinToken(read: Reader, flags: ClusterFlags): string {
  const token = (flags.joinToken ?? read.text('FND_JOIN_TOKEN')).trim()
  if (token !== '' && !/^fnd-[\w-]+\.[0-9a-z]+\.[\w-]+$/.test(token)) {
    read.errors.push('--join-token: invalid token; create one with `fnd join-tokens create`')
  }
  return token
}

function readPeerListen(read: Reader, flags: ClusterFlags, http: Address | undefined): Address {
  const text = flags.peerListen ?? read.text('FND_PEER_LISTEN')
  const given = text === '' ? undefined : parseListen(text)
  if (text !== '' && given === undefined) {
    read.errors.push(`--peer-listen: "${text}" is not host:port, for example 0.0.0.0:8081`)
  }
  if (given !== undefined) return given
  if (http === undefined) return { host: '0.0.0.0', port: peerPortDefault }
  if (text === '' && http.port === 65_535) {
    read.errors.push('--peer-listen: required, because no port follows the HTTP port 65535')
  }
  return { host: http.host, port: http.port === 0 ? 0 : Math.min(http.port + 1, 65_535) }
}

function readAdvertise(read: Reader, flags: ClusterFlags): Address | undefined {
  const text = flags.advertise ?? read.text('FND_ADVERTISE')
  if (text === '') return undefined
  const address = parseAddress(text, 0)
  const isWildcard = address?.host === '0.0.0.0' || address?.host === '::'
  if (address === undefined || isWildcard) {
    read.errors.push(
      `--advertise: "${text}" is not an address at which other nodes can reach this one, ` +
        'for example 10.0.0.2 or node2.example:8081',
    )
  }
  return address
}

function readName(read: Reader, flags: ClusterFlags): string {
  const given = flags.name ?? read.text('FND_NAME')
  if (given !== '' && !/^[A-Za-z0-9._-]{1,63}$/.test(given)) {
    read.errors.push(`--name: "${given}" is not 1 to 63 letters, digits, ".", "_" and "-"`)
  }
  if (given !== '') return given
  return (
    hostname()
      .replace(/[^A-Za-z0-9._-]/g, '-')
      .slice(0, 63) || 'node'
  )
}
