/**
 * The rules for the sockets that processes have bound. Their own app reaches them, and other
 * machines get through only with a response to a datagram. Pure.
 */
import { isIPv4 } from 'node:net'
import type { BoundSocket } from '../../exec/network.ts'
import { IPPROTO_TCP, IPPROTO_UDP, LOOPBACK_IFINDEX } from '../../linux/constants.ts'
import { NFPROTO_IPV4, NFPROTO_IPV6 } from '../../linux/nftables/constants.ts'
import {
  type ChainDefinition,
  type Element,
  type TableDefinition,
  wordBytes,
} from '../../linux/nftables/messages.ts'
import {
  accept,
  differs,
  equals,
  type Field,
  fields,
  isIn,
  isInMap,
  isNotIn,
  jump,
  leaveChain,
  logTo,
  type Rule,
  refuseDatagram,
  remember,
  resetConnection,
  type Statement,
  setFromMap,
  targets,
} from '../../linux/nftables/rules.ts'
import { isFromOutside, isIpv4, isIpv6, isSyn, isUdp } from '../rulesets.ts'
import { comesFromLoopback } from './loopback-addresses.ts'

const flowMemory = { timeoutMs: 180_000, size: 2 ** 18 }

export const socketSets = {
  /** The label of each socket's app. */
  wildcard_sockets: { key: ['family', 'protocol', 'port'], value: 'priority' },
  sockets: { key: ['protocol', 'address', 'port'], value: 'priority' },
  sockets6: { key: ['protocol', 'address6', 'port'], value: 'priority' },
  /** The port of such a UDP socket, and a peer with which it has lately exchanged a datagram. */
  flows: { key: ['port', 'address', 'port'], memory: flowMemory },
  flows6: { key: ['port', 'address6', 'port'], memory: flowMemory },
  /** The unknown ports of processes that fnd has lately been told of. */
  senders: { key: ['port'], memory: { timeoutMs: 2000, size: 2 ** 16 } },
} as const

export function socketElements(
  { protocol: name, hosts, port }: BoundSocket,
  value: number,
): Element<keyof typeof socketSets>[] {
  const protocol = name === 'tcp' ? IPPROTO_TCP : IPPROTO_UDP
  return hosts.map(host => {
    const family = isIPv4(host) ? NFPROTO_IPV4 : NFPROTO_IPV6
    if (host === '0.0.0.0' || host === '::')
      return { set: 'wildcard_sockets', key: [family, protocol, port], value }
    return { set: isIPv4(host) ? 'sockets' : 'sockets6', key: [protocol, host, port], value }
  })
}

/** One end of a packet. */
interface End {
  readonly address: Field
  readonly address6: Field
  readonly port: Field
}
const from: End = { address: fields.source, address6: fields.source6, port: fields.sourcePort }
const to: End = {
  address: fields.destination,
  address6: fields.destination6,
  port: fields.destinationPort,
}

type UseKey = (set: string, ...key: Field[]) => Statement

/** The most specific rule comes last, so that its label counts. */
function socketRules({ address, address6, port }: End, use: UseKey, ...then: Rule): Rule[] {
  return [
    [use('wildcard_sockets', fields.family, fields.protocol, port), ...then],
    [isIpv4, use('sockets', fields.protocol, address, port), ...then],
    [isIpv6, use('sockets6', fields.protocol, address6, port), ...then],
  ]
}

function flowRules(socket: End, peer: End, use: UseKey, ...then: Rule): Rule[] {
  return [
    [isIpv4, use('flows', socket.port, peer.address, peer.port), ...then],
    [isIpv6, use('flows6', socket.port, peer.address6, peer.port), ...then],
  ]
}

const loopbackInterface = wordBytes(LOOPBACK_IFINDEX)
const staysOnHost = equals(fields.outputInterface, loopbackInterface)

/** Gives a packet that is being sent the label of the socket that it is for. */
export const labelBySocket: Rule = [staysOnHost, jump('label_socket')]

/** Lets a socket respond to a client on loopback, whose own port has no label. */
export const spareResponses: Rule[] = flowRules(from, to, isIn, isUdp, staysOnHost, leaveChain)

/**
 * Applies to the datagrams of all users, because a port stays in the sets for a while after its
 * socket has closed.
 */
export const rememberPeer: Rule = [
  differs(fields.outputInterface, loopbackInterface),
  jump('from_socket'),
]

const comesFromProcess = isIn('instances', fields.uid)

/** Tells fnd of a datagram that a process sends from a socket that the sets lack. */
export const reportSender: Rule = [comesFromProcess, jump('report_sender')]

export function senderChain(logGroup: number | undefined): ChainDefinition {
  if (logGroup === undefined) return { rules: [] }
  const isNew: Statement = [...isNotIn('senders', from.port), ...remember('senders', from.port)]
  return { rules: [...socketRules(from, isInMap, leaveChain), [isNew, logTo(logGroup)]] }
}

export const inputRules: Rule[] = [
  [isSyn, isFromOutside, jump('check_client')],
  [isUdp, jump('check_datagram')],
]

export const socketChains: TableDefinition['chains'] = {
  label_socket: { rules: socketRules(to, (...key) => setFromMap(targets.priority, ...key)) },
  from_socket: {
    // The response to a socket's first datagram may arrive after fnd has added that socket.
    rules: [[comesFromProcess, jump('add_peer')], ...socketRules(from, isInMap, jump('add_peer'))],
  },
  add_peer: { rules: flowRules(from, to, remember) },
  check_client: { rules: socketRules(to, isInMap, resetConnection) },
  check_datagram: { rules: socketRules(to, isInMap, jump('to_socket')) },
  to_socket: {
    rules: [
      [isFromOutside, jump('check_peer')],
      ...comesFromLoopback.map(rule => [...rule, jump('renew_peer')]),
    ],
  },
  check_peer: { rules: [...flowRules(to, from, isIn, jump('renew_peer')), [refuseDatagram]] },
  renew_peer: { rules: [...flowRules(to, from, remember), [accept]] },
}
