/**
 * The hello that two nodes exchange first, and the rules for refusing a peer. Pure. A refusal says
 * what to do; it is logged at both ends, so it names nodes instead of saying "this node".
 */
import type { Address } from '../../base/parse/address.ts'
import * as is from '../../base/shape.ts'
import { floor } from '../../model/floor.ts'
import { clusterIdPattern, type PeerName } from './identity.ts'

/** Protocol versions that this build speaks. A range, to allow rolling upgrades. */
export const protocolMin = 2
export const protocolMax = 2

/** A joiner's clock may differ by this much. Certificates and tokens depend on clocks. */
export const skewMsMax = 30_000

export const purposes = ['raft', 'calls', 'join', 'redis', 'ports'] as const
export type Purpose = (typeof purposes)[number]

const isShortText = is.textUpTo(300)

export type Hello = is.Infer<typeof isHello>
const isHello = is.object({
  purpose: is.literal(...purposes),
  protocolMin: is.count,
  protocolMax: is.count,
  /** Empty, with a `nodeId` of 0, from a joining node. */
  clusterId: is.where(isShortText, id => id === '' || clusterIdPattern.test(id)),
  nodeId: is.count,
  /** The Raft group. A cluster currently has only one. */
  groupId: is.count,
  /** Random for each start of the process. */
  incarnation: isShortText,
  /** Grows with each start on its data directory. A peer below the floor may send none. */
  starts: is.optional(is.count),
  /** The newest version of commands that it understands. */
  commandVersion: is.count,
  /** The version of fnd. */
  version: isShortText,
  /** Where its peer port is reached, `host:port`. */
  address: isShortText,
  /** The sender's wall clock. */
  wallMs: is.count,
})

export type Refusal = {
  readonly code:
    | 'wrong-cluster'
    | 'wrong-group'
    | 'wrong-node'
    | 'wrong-protocol'
    | 'no-certificate'
    | 'not-member'
    | 'still-connected'
    | 'cloned'
    | 'rolled-back'
    | 'loopback-address'
    | 'clock-skew'
    | 'malformed'
  /** Sentences for the operators of both nodes. */
  readonly message: string
}

export function refusal(code: Refusal['code'], message: string): Refusal {
  return { code, message }
}

/** The addresses of a connection, and the identity in the peer's certificate. */
export interface ConnectionInfo {
  readonly remoteAddress: string
  readonly localAddress: string
  /** The name in the peer's certificate, if our CA signed it. */
  readonly name: PeerName | undefined
  /** The name in a certificate from another CA, for the error message. */
  readonly strangeName: PeerName | undefined
}

/** Undefined if malformed. */
export function parseHello(value: unknown): Hello | undefined {
  return isHello(value) ? value : undefined
}

/** Returns why two nodes are incompatible. Membership is checked elsewhere. */
export function validateHello(
  ours: Hello,
  theirs: Hello,
  info: ConnectionInfo,
): Refusal | undefined {
  return (
    checkFloor(ours, theirs) ??
    checkProtocol(ours, theirs) ??
    (theirs.purpose === 'join' ? checkJoinClock(ours, theirs) : checkMember(ours, theirs, info)) ??
    checkAddresses(ours, theirs, info)
  )
}

function nameOf(hello: Hello): string {
  return hello.nodeId === 0 ? 'the joining node' : `node ${hello.nodeId}`
}

function checkFloor(ours: Hello, theirs: Hello): Refusal | undefined {
  if (theirs.commandVersion >= floor.commandVersion) return undefined
  const advice =
    theirs.purpose === 'join'
      ? `Install fnd ${ours.version} on it.`
      : `Either upgrade every node to fnd ${floor.release} first, or stop all nodes and then ` +
        `start fnd ${ours.version} on each.`
  return refusal(
    'wrong-protocol',
    `fnd ${theirs.version} on ${nameOf(theirs)} is too old to connect to fnd ${ours.version} on ` +
      `${nameOf(ours)}, which needs peers of ${floor.release} or later. ${advice}`,
  )
}

function checkProtocol(ours: Hello, theirs: Hello): Refusal | undefined {
  if (theirs.protocolMax >= ours.protocolMin && theirs.protocolMin <= ours.protocolMax) {
    return undefined
  }
  const isOlder = theirs.protocolMax < ours.protocolMin
  const [older, newer] = isOlder ? [theirs, ours] : [ours, theirs]
  return refusal(
    'wrong-protocol',
    `fnd ${older.version} on ${nameOf(older)} is too old to connect to fnd ${newer.version} on ` +
      `${nameOf(newer)}: upgrade ${nameOf(older)}.`,
  )
}

function checkMember(ours: Hello, theirs: Hello, info: ConnectionInfo): Refusal | undefined {
  const { name, strangeName } = info
  if (theirs.clusterId !== ours.clusterId || (name === undefined && strangeName !== undefined)) {
    const other = strangeName?.clusterId ?? theirs.clusterId
    return other === ours.clusterId ? wrongCa(ours) : wrongCluster(ours, other)
  }
  if (name === undefined) {
    return refusal(
      'no-certificate',
      'The node presented no certificate. A new node must join first: start it ' +
        'with --join on an empty data directory.',
    )
  }
  if (name.clusterId !== ours.clusterId) return wrongCluster(ours, name.clusterId)
  if (name.nodeId !== theirs.nodeId) {
    return refusal(
      'wrong-node',
      `The certificate belongs to node ${name.nodeId}, but the node identifies itself as node ` +
        `${theirs.nodeId}. Restore its whole data directory, or empty it and join again.`,
    )
  }
  if (name.nodeId === ours.nodeId) {
    return refusal(
      'wrong-node',
      `Both ends are node ${ours.nodeId}. Either a node advertises the address of another, or ` +
        'a data directory was copied: each node needs a directory of its own.',
    )
  }
  if (theirs.groupId !== ours.groupId) {
    return refusal('wrong-group', `Node ${ours.nodeId} supports only Raft group ${ours.groupId}.`)
  }
  return undefined
}

/** The refusal for a node of another cluster. */
export function wrongCluster(ours: Pick<Hello, 'clusterId'>, theirClusterId: string): Refusal {
  return refusal(
    'wrong-cluster',
    `The nodes belong to different clusters, ${ours.clusterId} and ${theirClusterId}. ` +
      'Clusters do not merge: to move a node, stop it, move its data directory aside, and start ' +
      'it with --join and a token of the cluster that it should join.',
  )
}

/** The refusal for the same cluster id with another CA, as after a restore or recovery. */
export function wrongCa(ours: Pick<Hello, 'clusterId'>): Refusal {
  return refusal(
    'wrong-cluster',
    `The certificate names cluster ${ours.clusterId}, but its CA did not sign it, or it has ` +
      'expired or is not valid yet. Check the clocks of both machines. If they agree, empty the ' +
      'data directory of the node that does not belong, and join again.',
  )
}

function checkJoinClock(ours: Hello, theirs: Hello): Refusal | undefined {
  const skewMs = theirs.wallMs - ours.wallMs
  if (Math.abs(skewMs) <= skewMsMax) return undefined
  const seconds = Math.round(Math.abs(skewMs) / 1000)
  return refusal(
    'clock-skew',
    `The joining node's clock is ${seconds} s ${skewMs > 0 ? 'ahead of' : 'behind'} that of ` +
      `node ${ours.nodeId}; at most ${skewMsMax / 1000} s are allowed. Synchronize both, for ` +
      'example with chrony or systemd-timesyncd, and try again.',
  )
}

/**
 * Refuses a loopback address that is advertised to another machine. Both directions fail alike, so
 * that the mistake shows at the first contact.
 */
function checkAddresses(ours: Hello, theirs: Hello, info: ConnectionInfo): Refusal | undefined {
  if (isSameMachine(info)) return undefined
  const wrong = [theirs, ours].find(({ address }) => isLoopbackHost(hostOf(address)))
  if (wrong === undefined) return undefined
  return refusal(
    'loopback-address',
    `The address that ${nameOf(wrong)} advertises, ${wrong.address}, is unreachable from other ` +
      'machines. Start it with an address on its network, for example --advertise ' +
      `${wrong === theirs ? info.remoteAddress : info.localAddress}.`,
  )
}

export function isSameMachine(
  info: Pick<ConnectionInfo, 'remoteAddress' | 'localAddress'>,
): boolean {
  return isLoopbackHost(info.remoteAddress) || info.remoteAddress === info.localAddress
}

export function isLoopbackHost(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^(::ffff:)?127\.\d+\.\d+\.\d+$/.test(host)
}

/** The host of `host:port` or `[v6]:port`. */
export function hostOf(address: string): string {
  const match = /^(?:\[([^\]]*)\]|(.*)):\d+$/.exec(address)
  return match?.[1] ?? match?.[2] ?? address
}

/** Parses `host`, `host:port` or `[v6]:port`. Returns undefined for anything else. */
export function parseEndpoint(text: string, portDefault: number): Address | undefined {
  const match = /^(?:\[([0-9A-Fa-f:.]+)\]|([^\s:[\]/]+))(?::(\d{1,5}))?$/.exec(text)
  if (match === null) return undefined
  const port = match[3] === undefined ? portDefault : Number(match[3])
  if (port < 1 || port > 65_535) return undefined
  return { host: match[1] ?? match[2] ?? '', port }
}
