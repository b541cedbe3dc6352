/** The parts of nftables rules that fnd uses, as the kernel's expressions. Pure. */
import { type Attribute, dataOf } from './attributes.ts'
import * as nft from './constants.ts'

export type Expression = readonly Attribute[]
/** A condition or an action. A rule ends at the first condition that does not hold. */
export type Statement = readonly Expression[]
export type Rule = readonly Statement[]

/** A property of a packet. It returns the expression that loads it into a register. */
export type Field = ((register: number) => Expression) & {
  /** The number of registers that it fills, if that is more than one. */
  readonly registers?: number
}

const first = nft.NFT_REG32_00

function expression(name: string, ...attributes: Attribute[]): Expression {
  return [
    [nft.NFTA_EXPR_NAME, name],
    [nft.NFTA_EXPR_DATA, attributes],
  ]
}

function meta(key: number): Field {
  return register => expression('meta', [nft.NFTA_META_KEY, key], [nft.NFTA_META_DREG, register])
}

const headers = {
  ip: { base: nft.NFT_PAYLOAD_NETWORK_HEADER, checksumAt: 10 },
  tcp: { base: nft.NFT_PAYLOAD_TRANSPORT_HEADER, checksumAt: 16 },
  udp: { base: nft.NFT_PAYLOAD_TRANSPORT_HEADER, checksumAt: 6 },
}

function payload(header: keyof typeof headers, at: number, bytes: number, ...more: Attribute[]) {
  return expression(
    'payload',
    [nft.NFTA_PAYLOAD_BASE, headers[header].base],
    [nft.NFTA_PAYLOAD_OFFSET, at],
    [nft.NFTA_PAYLOAD_LEN, bytes],
    ...more,
  )
}

function headerField(header: keyof typeof headers, at: number, bytes: number): Field {
  const load: Field = register => payload(header, at, bytes, [nft.NFTA_PAYLOAD_DREG, register])
  return Object.assign(load, { registers: Math.ceil(bytes / 4) })
}

/** Checksums are sums of two bytes each, so that is the least that can be written. */
function headerTarget(header: keyof typeof headers, at: number): Expression {
  return payload(
    header,
    at,
    2,
    [nft.NFTA_PAYLOAD_SREG, first],
    [nft.NFTA_PAYLOAD_CSUM_TYPE, nft.NFT_PAYLOAD_CSUM_INET],
    [nft.NFTA_PAYLOAD_CSUM_OFFSET, headers[header].checksumAt],
  )
}

/** Addresses without a 6 and the TTL are those of IPv4. The ports are those of TCP and of UDP. */
export const fields = {
  family: meta(nft.NFT_META_NFPROTO),
  protocol: meta(nft.NFT_META_L4PROTO),
  priority: meta(nft.NFT_META_PRIORITY),
  mark: meta(nft.NFT_META_MARK),
  uid: meta(nft.NFT_META_SKUID),
  inputInterface: meta(nft.NFT_META_IIF),
  inputInterfaceName: meta(nft.NFT_META_IIFNAME),
  outputInterface: meta(nft.NFT_META_OIF),
  outputInterfaceKind: meta(nft.NFT_META_OIFKIND),
  ttl: headerField('ip', 8, 1),
  source: headerField('ip', 12, 4),
  destination: headerField('ip', 16, 4),
  sourceFirstByte: headerField('ip', 12, 1),
  destinationFirstByte: headerField('ip', 16, 1),
  source6: headerField('ip', 8, 16),
  destination6: headerField('ip', 24, 16),
  sourcePort: headerField('tcp', 0, 2),
  destinationPort: headerField('tcp', 2, 2),
  tcpFlags: headerField('tcp', 13, 1),
  connectionState: register =>
    expression('ct', [nft.NFTA_CT_KEY, nft.NFT_CT_STATE], [nft.NFTA_CT_DREG, register]),
} satisfies Record<string, Field>

/** What a rule can change of a packet. */
export const targets = {
  priority: expression(
    'meta',
    [nft.NFTA_META_KEY, nft.NFT_META_PRIORITY],
    [nft.NFTA_META_SREG, first],
  ),
  ttlAndProtocol: headerTarget('ip', 8),
  sourcePort: headerTarget('tcp', 0),
  destinationPort: headerTarget('tcp', 2),
  udpSourcePort: headerTarget('udp', 0),
  udpDestinationPort: headerTarget('udp', 2),
  /** For a whole IPv4 connection, in a chain of the type `nat`. */
  natDestinationPort: expression(
    'nat',
    [nft.NFTA_NAT_TYPE, nft.NFT_NAT_DNAT],
    [nft.NFTA_NAT_FAMILY, nft.NFPROTO_IPV4],
    [nft.NFTA_NAT_REG_PROTO_MIN, first],
  ),
  /** The same for an address and a port. */
  natDestination: expression(
    'nat',
    [nft.NFTA_NAT_TYPE, nft.NFT_NAT_DNAT],
    [nft.NFTA_NAT_FAMILY, nft.NFPROTO_IPV4],
    [nft.NFTA_NAT_REG_ADDR_MIN, first],
    [nft.NFTA_NAT_REG_PROTO_MIN, first + 1],
  ),
}

function compare(operator: number, value: Uint8Array): Expression {
  return expression(
    'cmp',
    [nft.NFTA_CMP_SREG, first],
    [nft.NFTA_CMP_OP, operator],
    [nft.NFTA_CMP_DATA, dataOf(value)],
  )
}

export function equals(field: Field, value: Uint8Array): Statement {
  return [field(first), compare(nft.NFT_CMP_EQ, value)]
}

export function differs(field: Field, value: Uint8Array): Statement {
  return [field(first), compare(nft.NFT_CMP_NEQ, value)]
}

/** Compares only the bits that are in `mask`. */
export function hasBits(field: Field, value: Uint8Array, mask: Uint8Array = value): Statement {
  return [field(first), masked(mask), compare(nft.NFT_CMP_EQ, value)]
}

/** The opposite of `hasBits`. */
export function lacksBits(field: Field, value: Uint8Array, mask: Uint8Array): Statement {
  return [field(first), masked(mask), compare(nft.NFT_CMP_NEQ, value)]
}

function masked(mask: Uint8Array): Expression {
  return expression(
    'bitwise',
    [nft.NFTA_BITWISE_SREG, first],
    [nft.NFTA_BITWISE_DREG, first],
    [nft.NFTA_BITWISE_LEN, mask.length],
    [nft.NFTA_BITWISE_MASK, dataOf(mask)],
    [nft.NFTA_BITWISE_XOR, dataOf(new Uint8Array(mask.length))],
  )
}

function loadKey(key: readonly Field[]): Statement {
  let next = first
  return key.map(field => {
    const loaded = field(next)
    next += field.registers ?? 1
    return loaded
  })
}

function lookup(set: string, key: readonly Field[], ...more: Attribute[]): Statement {
  return [
    ...loadKey(key),
    expression('lookup', [nft.NFTA_LOOKUP_SET, set], [nft.NFTA_LOOKUP_SREG, first], ...more),
  ]
}

export function isIn(set: string, ...key: Field[]): Statement {
  return lookup(set, key)
}

export function isNotIn(set: string, ...key: Field[]): Statement {
  return lookup(set, key, [nft.NFTA_LOOKUP_FLAGS, nft.NFT_LOOKUP_F_INV])
}

/** Older kernels look a key up in a map only if its value has somewhere to go. */
export function isInMap(map: string, ...key: Field[]): Statement {
  return lookup(map, key, [nft.NFTA_LOOKUP_DREG, first])
}

/** This is also a condition: the rule ends if the map lacks the key. */
export function setFromMap(target: Expression, map: string, ...key: Field[]): Statement {
  return [...isInMap(map, ...key), target]
}

/** Adds the key to a set that has `memory`, or renews it. The rule ends if the set is full. */
export function remember(set: string, ...key: Field[]): Statement {
  const update = expression(
    'dynset',
    [nft.NFTA_DYNSET_SET_NAME, set],
    [nft.NFTA_DYNSET_OP, nft.NFT_DYNSET_OP_UPDATE],
    [nft.NFTA_DYNSET_SREG_KEY, first],
  )
  return [...loadKey(key), update]
}

function immediate(register: number, data: Attribute[]): Expression {
  return expression(
    'immediate',
    [nft.NFTA_IMMEDIATE_DREG, register],
    [nft.NFTA_IMMEDIATE_DATA, data],
  )
}

export function setTo(target: Expression, value: Uint8Array): Statement {
  return [immediate(first, dataOf(value)), target]
}

function verdict(code: number, ...more: Attribute[]): Statement {
  const attributes: Attribute[] = [[nft.NFTA_VERDICT_CODE, code], ...more]
  return [immediate(nft.NFT_REG_VERDICT, [[nft.NFTA_DATA_VERDICT, attributes]])]
}

export function jump(chain: string): Statement {
  return verdict(nft.NFT_JUMP, [nft.NFTA_VERDICT_CHAIN, chain])
}

export type QueueModule = 'nft_queue' | 'xt_NFQUEUE'

/** Hands the packet to a `PacketQueue`. */
export function enqueue(queue: number, module: QueueModule): Statement {
  if (module === 'nft_queue')
    return [expression('queue', [nft.NFTA_QUEUE_NUM, Uint8Array.of(queue >> 8, queue)])]
  // A `struct xt_NFQ_info`, aligned to eight bytes.
  const info = new Uint8Array(Uint16Array.of(queue, 0, 0, 0).buffer)
  return [
    expression(
      'target',
      [nft.NFTA_TARGET_NAME, 'NFQUEUE'],
      [nft.NFTA_TARGET_REV, 0],
      [nft.NFTA_TARGET_INFO, info],
    ),
  ]
}

/** Sends a copy of the packet to a `PacketLog`. */
export function logTo(group: number): Statement {
  return [expression('log', [nft.NFTA_LOG_GROUP, Uint8Array.of(group >> 8, group)])]
}

/** Goes on after the rule that has jumped to this chain. */
export const leaveChain: Statement = verdict(nft.NFT_RETURN)
/** This ends only the present base chain. Other chains and tables still see the packet. */
export const accept: Statement = verdict(nft.NF_ACCEPT)
export const drop: Statement = verdict(nft.NF_DROP)
export const resetConnection: Statement = [
  expression('reject', [nft.NFTA_REJECT_TYPE, nft.NFT_REJECT_TCP_RST]),
]
/** The sender learns what it would from a closed UDP port. */
export const refuseDatagram: Statement = [
  expression(
    'reject',
    [nft.NFTA_REJECT_TYPE, nft.NFT_REJECT_ICMPX_UNREACH],
    [nft.NFTA_REJECT_ICMP_CODE, Uint8Array.of(nft.NFT_REJECT_ICMPX_PORT_UNREACH)],
  ),
]
