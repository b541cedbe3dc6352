/** The firewall rules of the host. Pure. */
import { createHash } from 'node:crypto'
import { IPPROTO_TCP } from '../linux/constants.ts'
import * as nft from '../linux/nftables/constants.ts'
import {
  type ChainDefinition,
  type TableDefinition,
  wordBytes,
} from '../linux/nftables/messages.ts'
import {
  accept,
  differs,
  drop,
  equals,
  fields,
  hasBits,
  isIn,
  isNotIn,
  jump,
  setFromMap,
  setTo,
  targets,
} from '../linux/nftables/rules.ts'
import {
  accessChains,
  accessSets,
  checkAccess,
  lateRefusals,
  refuseOnArrival,
} from './host/access-rules.ts'
import {
  inputRules,
  labelBySocket,
  rememberPeer,
  reportSender,
  senderChain,
  socketChains,
  socketSets,
} from './host/socket-rules.ts'
import { loopbackFirstByte } from './name-address.ts'
import {
  earlyOutput,
  isFromOutside,
  isIpv4,
  isSyn,
  isTcp,
  isUdp,
  lateOutput,
  nameSets,
  type Redirect,
  redirectRules,
  refuse,
} from './rulesets.ts'

const hostSets = {
  ...nameSets,
  ...socketSets,
  ...accessSets,
  /** The labels of the destinations that are closed to other apps. */
  address_labels: { key: ['address'], value: 'priority' },
  port_labels: { key: ['address', 'port'], value: 'priority' },
  /** The uids of this node's processes. */
  instances: { key: ['uid'] },
  /** The labels that each process and container may connect to. */
  process_access: { key: ['uid', 'priority'] },
  container_access: { key: ['address', 'priority'] },
} as const

export type HostSet = keyof typeof hostSets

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

const { destination, destinationPort, priority: label, source, uid } = fields
const loopbackByte = Uint8Array.of(loopbackFirstByte)
const interfaceNameBytes = 16

function interfaceBytes(name: string): Uint8Array {
  return Buffer.concat([Buffer.from(name)], interfaceNameBytes)
}

const isLabelled = hasBits(label, wordBytes(labelBit))
const isUnlabelled = hasBits(label, wordBytes(0), wordBytes(labelBit))
const goesToBridge = equals(fields.outputInterfaceKind, interfaceBytes('bridge'))
const labelByAddress = setFromMap(targets.priority, 'address_labels', destination)

interface LogGroups {
  /** Gets the packets that may not reach the host. */
  readonly refusals?: number | undefined
  /** Gets a datagram of each socket that the table does not know. */
  readonly senders?: number | undefined
}

/**
 * A SYN from another app's process gets the TTL `foreignTtl`, which containers refuse. A container
 * cannot see the sender's uid.
 */
export function hostTable(
  name: string,
  foreignTtl: number,
  redirect: Redirect,
  logGroups: LogGroups = {},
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
    ...socketChains,
    ...accessChains(logGroups.refusals),
    report_sender: senderChain(logGroups.senders),
    early_output: {
      hook: earlyOutput,
      rules: [
        [isSyn, jump('label_connection')],
        [isUdp, jump('label_datagram')],
        ...names.requests,
      ],
    },
    label_connection: {
      rules: [
        labelBySocket,
        [isIpv4, labelByAddress],
        [isIpv4, isTcp, setFromMap(targets.priority, 'port_labels', destination, destinationPort)],
        [isIpv4, isIn('names', destination), isNotIn('process_access', uid, label), jump('refuse')],
        [isUnlabelled, ...checkAccess],
      ],
    },
    label_datagram: {
      rules: [
        reportSender,
        labelBySocket,
        [isIpv4, labelByAddress],
        [isUnlabelled, ...checkAccess],
        rememberPeer,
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
        ...lateRefusals,
        ...(redirect === 'rewrite' ? [markAsForeign] : []),
      ],
    },
    input: {
      hook: { number: nft.NF_INET_LOCAL_IN, priority: -5 },
      rules: [refuseOnArrival, ...inputRules],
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
