import { IPPROTO_TCP, IPPROTO_UDP, LOOPBACK_IFINDEX } from '../linux/constants.ts'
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
  enqueue,
  equals,
  fields,
  hasBits,
  isIn,
  isInMap,
  jump,
  type QueueModule,
  type Rule,
  resetConnection,
  setFromMap,
  targets,
} from '../linux/nftables/rules.ts'

export const nameSets = {
  /** The addresses of service names. */
  names: { key: ['address'] },
  /** From the port that a client uses to that of fnd's listener, and back. */
  to_listener: { key: ['address', 'port'], value: 'port' },
  from_listener: { key: ['address', 'port'], value: 'port' },
} as const

export type NameSet = keyof typeof nameSets

const { destination, destinationPort, source, sourcePort } = fields
const [synFlag, ackFlag] = [0x02, 0x10]

export const isIpv4 = equals(fields.family, Uint8Array.of(nft.NFPROTO_IPV4))
export const isIpv6 = equals(fields.family, Uint8Array.of(nft.NFPROTO_IPV6))
export const isTcp = equals(fields.protocol, Uint8Array.of(IPPROTO_TCP))
export const isUdp = equals(fields.protocol, Uint8Array.of(IPPROTO_UDP))
export const isSyn = [
  ...isTcp,
  ...hasBits(fields.tcpFlags, Uint8Array.of(synFlag), Uint8Array.of(synFlag | ackFlag)),
]
export const isFromOutside = differs(fields.inputInterface, wordBytes(LOOPBACK_IFINDEX))

/** Connection tracking and NAT run between the hooks `earlyOutput` and `lateOutput`. */
export const earlyOutput = { number: nft.NF_INET_LOCAL_OUT, priority: -350 }
export const lateOutput = { number: nft.NF_INET_LOCAL_OUT, priority: -5 }
export const natOutput = { number: nft.NF_INET_LOCAL_OUT, priority: -100, type: 'nat' } as const

/**
 * How a connection to a service's name gets to fnd's listener. `rewrite` changes each packet, which
 * Linux 7.1 refuses in a user namespace. `nat` needs connection tracking. `none` only filters.
 */
export type Redirect = 'rewrite' | 'nat' | 'none'

export interface RedirectRules {
  /** `requests` match the packets of a client, and `responses` those of a listener. */
  readonly requests: readonly Rule[]
  readonly responses: readonly Rule[]
  readonly chains: TableDefinition['chains']
}

export function redirectRules(redirect: Redirect): RedirectRules {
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

export const refuse: ChainDefinition = { rules: [[isTcp, resetConnection], [drop]] }
