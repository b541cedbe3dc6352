/** The rules that keep processes and containers from the cloud's metadata service. Pure. */
import {
  address6Bytes,
  addressBytes,
  type ChainDefinition,
  portBytes,
} from '../../linux/nftables/messages.ts'
import {
  equals,
  fields,
  hasBits,
  isNotIn,
  jump,
  leaveChain,
  logTo,
  type Rule,
  remember,
  type Statement,
} from '../../linux/nftables/rules.ts'
import { isIpv4, isIpv6 } from '../rulesets.ts'

/** Those of Alibaba Cloud, Azure and Oracle Cloud. All others in IPv4 are link-local. */
const metadataAddresses = ['100.100.100.200', '168.63.129.16', '192.0.0.192']
/** Those of AWS (two), Google Cloud, Oracle Cloud, Linode and Scaleway. */
const metadataAddresses6 = [
  'fd00:ec2::254',
  'fd00:ec2::23',
  'fd20:ce::254',
  'fd00:c1::a9fe:a9fe',
  'fd00:a9fe:a9fe::1',
  'fd00:42::42',
]

const { destination, destination6, destinationPort, uid } = fields

const metadataDestinations: readonly Rule[] = [
  [isIpv4, hasBits(destination, addressBytes('169.254.0.0'), addressBytes('255.255.0.0'))],
  [isIpv6, hasBits(destination6, address6Bytes('fe80::'), address6Bytes('ffc0::'))],
  ...metadataAddresses.map(one => [isIpv4, equals(destination, addressBytes(one))]),
  ...metadataAddresses6.map(one => [isIpv6, equals(destination6, address6Bytes(one))]),
]

/** Resolvers listen on loopback, and in several clouds at the metadata service's address. */
export const spareResolver: Rule = [equals(destinationPort, portBytes(53)), leaveChain]

/** Sends the packets for a link-local or metadata address to `chain`. */
export function metadataChain(chain: string): ChainDefinition {
  return { rules: [spareResolver, ...metadataDestinations.map(rule => [...rule, jump(chain)])] }
}

/** The refusals that fnd has lately been told of. This bounds the work that a flood causes. */
export const refusalSets = {
  reported: { key: ['uid', 'port'], memory: { timeoutMs: 2000, size: 256 } },
} as const

/** Empty if the kernel cannot log packets. */
export function reportRules(logGroup: number | undefined): Rule[] {
  if (logGroup === undefined) return []
  const key = ['reported', uid, destinationPort] as const
  const isNew: Statement = [...isNotIn(...key), ...remember(...key)]
  return [[isNew, logTo(logGroup)]]
}
