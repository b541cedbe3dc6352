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
  resetConnection,
  setFromMap,
  setTo,
  targets,
} from '../linux/nftables/rules.ts'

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
const interfaceKindBytes = 16

export const isIpv4 = equals(fields.family, Uint8Array.of(nft.NFPROTO_IPV4))
export const isTcp = equals(fields.protocol, Uint8Array.of(IPPROTO_TCP))
const isUdp = equals(fields.protocol, Uint8Array.of(IPPROTO_UDP))
const isSyn = [
  ...isTcp,
  ...hasBits(fields.tcpFlags, Uint8Array.of(synFlag), Uint8Array.of(synFlag | ackFlag)),
]
const isLabelled = hasBits(label, wordBytes(labelBit))
const goesToBridge = equals(
  fields.outputInterfaceKind,
  Buffer.concat([Buffer.from('bridge')], interfaceKindBytes),
)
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

/** Names have loopback addresses, so other packets need not pay for the lookups in the sets. */
function skipUnlessLoopback(firstByte: Field): Rule {
  return [isIpv4, differs(firstByte, Uint8Array.of(127)), accept]
}

/** `host` is the address from which the host reaches the container, if it has a route. */
export function containerTable(
  host: string | undefined,
  foreignTtl: number,
  redirect: Redirect,
): TableDefinition<ContainerSet> {
  const names = redirectRules(redirect)
  // Connection tracking must see the port that the client uses, because a direct connection keeps
  // its entry there when fnd restarts and listens on other ports.
  const requests = [skipUnlessLoopback(fields.destinationFirstByte), ...names.requests]
  const responses = [skipUnlessLoopback(fields.sourceFirstByte), ...names.responses]
  const [early, late] = redirect === 'rewrite' ? [responses, requests] : [requests, responses]
  const isLocalTtl = differs(fields.ttl, Uint8Array.of(foreignTtl))
  const chains: TableDefinition['chains'] = {
    ...names.chains,
    early_output: { hook: earlyOutput, rules: early },
    late_output: { hook: lateOutput, rules: late },
    input: {
      hook: { number: nft.NF_INET_LOCAL_IN, priority: 0 },
      rules: [
        [isSyn, jump('check_sender')],
        [isUdp, hasBits(fields.connectionState, wordBytes(newConnectionBit)), jump('check_sender')],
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
