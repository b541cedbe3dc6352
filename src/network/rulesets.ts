/**
 * The firewall rules of the host and of each container. docs/decisions/0038-app-networks.md gives
 * the reasons, and `nft list ruleset` shows the result. Pure.
 */
import { createHash } from 'node:crypto'
import { IPPROTO_TCP, IPPROTO_UDP, LOOPBACK_IFINDEX } from '../linux/constants.ts'
import * as nft from '../linux/nftables/constants.ts'
import {
  addressBytes,
  type ChainDefinition,
  portBytes,
  type TableDefinition,
  wordBytes,
} from '../linux/nftables/messages.ts'
import {
  accept,
  differs,
  drop,
  enqueue,
  equals,
  type Field,
  fields,
  hasBits,
  isIn,
  isInMap,
  isNotIn,
  jump,
  type QueueModule,
  type Rule,
  refuseDatagram,
  resetConnection,
  setFromMap,
  setTo,
  targets,
} from '../linux/nftables/rules.ts'
import { loopbackFirstByte, siblingFirstByte } from './name-address.ts'

const nameSets = {
  /** The addresses of service names. */
  names: { key: ['address'] },
  /** From the port that a client uses to that of fnd's listener, and back. */
  to_listener: { key: ['address', 'port'], value: 'port' },
  from_listener: { key: ['address', 'port'], value: 'port' },
} as const

const hostSets = {
  ...nameSets,
  /** The labels of the destinations that are closed to other apps. */
  address_labels: { key: ['address'], value: 'priority' },
  port_labels: { key: ['address', 'port'], value: 'priority' },
  /** The uids of this node's processes. */
  instances: { key: ['uid'] },
  /** The labels that each process and container may connect to. */
  process_access: { key: ['uid', 'priority'] },
  container_access: { key: ['address', 'priority'] },
} as const

const containerSets = {
  ...nameSets,
  /** The app's containers on this node. */
  peers: { key: ['address'] },
} as const

export type NameSet = keyof typeof nameSets
export type HostSet = keyof typeof hostSets
export type ContainerSet = keyof typeof containerSets

/**
 * Marks a packet's priority as a label. A program needs CAP_NET_ADMIN to set a priority above 6.
 */
const labelBit = 0x8000_0000

/**
 * Nodes on one machine read each other's labels, so no release may change how they are computed.
 */
export function labelOf(appId: string, what: 'instances' | 'private ports'): number {
  return (createHash('sha256').update(`${appId}/${what}`).digest().readUInt32BE(0) | labelBit) >>> 0
}

const { destination, destinationPort, priority: label, source, sourcePort, uid } = fields
const [synFlag, ackFlag] = [0x02, 0x10]
const newConnectionBit = 0x08
const interfaceNameBytes = 16
const [loopbackByte, siblingByte] = [
  Uint8Array.of(loopbackFirstByte),
  Uint8Array.of(siblingFirstByte),
]

function interfaceBytes(name: string): Uint8Array {
  return Buffer.concat([Buffer.from(name)], interfaceNameBytes)
}

export const isIpv4 = equals(fields.family, Uint8Array.of(nft.NFPROTO_IPV4))
export const isTcp = equals(fields.protocol, Uint8Array.of(IPPROTO_TCP))
const isUdp = equals(fields.protocol, Uint8Array.of(IPPROTO_UDP))
const isSyn = [
  ...isTcp,
  ...hasBits(fields.tcpFlags, Uint8Array.of(synFlag), Uint8Array.of(synFlag | ackFlag)),
]
const isLabelled = hasBits(label, wordBytes(labelBit))
const goesToBridge = equals(fields.outputInterfaceKind, interfaceBytes('bridge'))
const goesToSibling = equals(fields.destinationFirstByte, siblingByte)
const isFromOutside = differs(fields.inputInterface, wordBytes(LOOPBACK_IFINDEX))
const labelByAddress = setFromMap(targets.priority, 'address_labels', destination)

/** Connection tracking and NAT run between the hooks `earlyOutput` and `lateOutput`. */
const earlyOutput = { number: nft.NF_INET_LOCAL_OUT, priority: -350 }
const lateOutput = { number: nft.NF_INET_LOCAL_OUT, priority: -5 }
const natOutput = { number: nft.NF_INET_LOCAL_OUT, priority: -100, type: 'nat' } as const

/**
 * How a connection to a service's name gets to fnd's listener. `rewrite` changes each packet, which
 * Linux 7.1 refuses in a user namespace. `nat` needs connection tracking. `none` only filters.
 */
export type Redirect = 'rewrite' | 'nat' | 'none'

interface RedirectRules {
  /** `requests` match the packets of a client, and `responses` those of a listener. */
  readonly requests: readonly Rule[]
  readonly responses: readonly Rule[]
  readonly chains: TableDefinition['chains']
}

function redirectRules(redirect: Redirect): RedirectRules {
  const isTcpOnIpv4 = [...isIpv4, ...isTcp]
  const toListener = ['to_listener', destination, destinationPort] as const
  const refuseOtherPorts = [isIpv4, isSyn, isIn('names', destination), resetConnection]
  if (redirect === 'none') return { requests: [refuseOtherPorts], responses: [], chains: {} }
  if (redirect === 'nat') {
    const rules = [[isTcpOnIpv4, setFromMap(targets.natDestinationPort, ...toListener)]]
    return {
      requests: [[isTcpOnIpv4, isInMap(...toListener), accept], refuseOtherPorts],
      responses: [],
      chains: { nat_output: { hook: natOutput, rules } },
    }
  }
  return {
    requests: [
      [isTcpOnIpv4, setFromMap(targets.destinationPort, ...toListener), accept],
      refuseOtherPorts,
    ],
    responses: [[isTcpOnIpv4, setFromMap(targets.sourcePort, 'from_listener', source, sourcePort)]],
    chains: {},
  }
}

/**
 * Clients ask Docker's DNS server at `port`. fnd listens on `listenerPort`, which no protocol has,
 * so that a service can bind port 53 on all addresses.
 */
export const resolverAddress = { host: '127.0.0.11', port: 53, listenerPort: 12 }

/** On a network that has Docker's own resolver, its NAT comes first and keeps the queries. */
function resolverRules(redirect: Redirect): RedirectRules {
  const host = addressBytes(resolverAddress.host)
  const [port, listenerPort] = [
    portBytes(resolverAddress.port),
    portBytes(resolverAddress.listenerPort),
  ]
  const isQuery = [isIpv4, isUdp, equals(destination, host), equals(destinationPort, port)]
  if (redirect === 'none') return { requests: [], responses: [], chains: {} }
  if (redirect === 'nat') {
    const rules = [[...isQuery, setTo(targets.natDestinationPort, listenerPort)]]
    const hook = { ...natOutput, priority: natOutput.priority + 10 }
    return { requests: [], responses: [], chains: { nat_resolver: { hook, rules } } }
  }
  const isResponse = [isIpv4, isUdp, equals(source, host), equals(sourcePort, listenerPort)]
  return {
    requests: [[...isQuery, setTo(targets.udpDestinationPort, listenerPort)]],
    responses: [[...isResponse, setTo(targets.udpSourcePort, port)]],
    chains: {},
  }
}

/** fnd gives this mark to a queued packet whose port is closed, and has the gate see it again. */
export const refusedMark = 0x666e_6400

/**
 * The gate runs before the chains that redirect, so fnd can add a redirect while a packet waits in
 * the queue. Every packet of a direct connection passes each hook, so the gate has only one.
 */
export function gateTable(queue: number, module: QueueModule): TableDefinition<'gated'> {
  const isRefused = equals(fields.mark, wordBytes(refusedMark))
  return {
    name: `fnd-gate-${queue}`,
    isOwned: true,
    sets: { gated: { key: ['address'] } },
    chains: {
      output: {
        hook: { ...earlyOutput, priority: earlyOutput.priority - 1 },
        rules: [[isSyn, isIpv4, isIn('gated', destination), jump('ask')]],
      },
      ask: { rules: [[isTcp, isRefused, resetConnection], [enqueue(queue, module)]] },
    },
  }
}

const refuse: ChainDefinition = { rules: [[isTcp, resetConnection], [drop]] }

/**
 * A SYN from another app's process gets the TTL `foreignTtl`, which containers refuse. A container
 * cannot see the sender's uid.
 */
export function hostTable(
  name: string,
  foreignTtl: number,
  redirect: Redirect,
): TableDefinition<HostSet> {
  const names = redirectRules(redirect)
  const markAsForeign = [
    isIpv4,
    isTcp,
    goesToBridge,
    setTo(targets.ttlAndProtocol, Uint8Array.of(foreignTtl, IPPROTO_TCP)),
  ]
  const chains: TableDefinition['chains'] = {
    ...names.chains,
    early_output: {
      hook: earlyOutput,
      rules: [
        [isSyn, jump('label_connection')],
        [isUdp, isIpv4, labelByAddress],
        ...names.requests,
      ],
    },
    label_connection: {
      rules: [
        [isIpv4, labelByAddress],
        [isIpv4, isTcp, setFromMap(targets.priority, 'port_labels', destination, destinationPort)],
        [isIpv4, isIn('names', destination), isNotIn('process_access', uid, label), jump('refuse')],
      ],
    },
    late_output: {
      hook: lateOutput,
      rules: [
        ...names.responses,
        [isSyn, isIn('instances', uid), jump('check_process')],
        [isUdp, isIn('instances', uid), jump('check_process')],
      ],
    },
    check_process: {
      rules: [
        [isIn('process_access', uid, label), accept],
        [isLabelled, jump('refuse')],
        ...(redirect === 'rewrite' ? [markAsForeign] : []),
      ],
    },
    // With masquerading, a forwarded packet would reach the container from the host's address.
    forward: {
      hook: { number: nft.NF_INET_FORWARD, priority: -5 },
      rules: [
        [isSyn, isIpv4, labelByAddress, isNotIn('container_access', source, label), jump('refuse')],
      ],
    },
    refuse,
  }
  return { name, isOwned: true, sets: hostSets, chains }
}

/**
 * Drops the packets that arrive for a loopback address, as the kernel does unless `route_localnet`
 * is set. The chain runs before NAT, so the operator can still forward a port to loopback.
 */
export function loopbackTable(name: string): TableDefinition<never> {
  const goesToLoopback = equals(fields.destinationFirstByte, loopbackByte)
  // With WSL's mirrored networking, the machine's own connections arrive on this interface.
  const isNotMirrored = differs(fields.inputInterfaceName, interfaceBytes('loopback0'))
  const prerouting: ChainDefinition = {
    hook: { number: nft.NF_INET_PRE_ROUTING, priority: -350 },
    rules: [[isFromOutside, isIpv4, goesToLoopback, isNotMirrored, drop]],
  }
  return { name, isOwned: true, sets: {}, chains: { prerouting } }
}

/** Packets without the address of a name need not pay for the lookups in the sets. */
function skipUnlessName(firstByte: Field): Rule {
  return [isIpv4, differs(firstByte, loopbackByte), differs(firstByte, siblingByte), accept]
}

export interface ContainerRules {
  /** The address from which the host reaches the container, if it has a route. */
  readonly host: string | undefined
  readonly foreignTtl: number
  readonly hasResolver: boolean
}

export function containerTable(
  { host, foreignTtl, hasResolver }: ContainerRules,
  redirect: Redirect,
): TableDefinition<ContainerSet> {
  const names = redirectRules(redirect)
  const resolver = resolverRules(hasResolver ? redirect : 'none')
  const requests = [
    skipUnlessName(fields.destinationFirstByte),
    ...names.requests,
    // The container's own servers would respond at the addresses that no name has.
    [isIpv4, isSyn, goesToSibling, resetConnection],
    ...resolver.requests,
  ]
  const responses = [
    skipUnlessName(fields.sourceFirstByte),
    ...names.responses,
    ...resolver.responses,
  ]
  // Connection tracking must see the port that the client uses, because a direct connection keeps
  // its entry there when fnd restarts and listens on other ports.
  const [early, late] = redirect === 'rewrite' ? [responses, requests] : [requests, responses]
  const isLocalTtl = differs(fields.ttl, Uint8Array.of(foreignTtl))
  const chains: TableDefinition['chains'] = {
    ...names.chains,
    ...resolver.chains,
    early_output: { hook: earlyOutput, rules: early },
    late_output: { hook: lateOutput, rules: late },
    input: {
      hook: { number: nft.NF_INET_LOCAL_IN, priority: 0 },
      rules: [
        [isIpv4, goesToSibling, jump('to_sibling')],
        [isSyn, jump('check_sender')],
        [isUdp, hasBits(fields.connectionState, wordBytes(newConnectionBit)), jump('check_sender')],
      ],
    },
    // UDP is not relayed, and the container must not receive what it has sent to another service.
    to_sibling: {
      rules: [
        [isFromOutside, drop],
        [isUdp, refuseDatagram],
      ],
    },
    check_sender: {
      rules: [
        [equals(fields.inputInterface, wordBytes(LOOPBACK_IFINDEX)), accept],
        ...(host ? [[isIpv4, equals(source, addressBytes(host)), isLocalTtl, accept]] : []),
        [isIpv4, isIn('peers', source), accept],
        ...refuse.rules,
      ],
    },
  }
  return { name: 'fnd', isOwned: false, sets: containerSets, chains }
}
