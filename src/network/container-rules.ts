import { maskOf, type Subnet } from '../base/parse/subnet.ts'
import { IPPROTO_TCP, LOOPBACK_IFINDEX } from '../linux/constants.ts'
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
  equals,
  type Field,
  fields,
  hasBits,
  isIn,
  isNotIn,
  jump,
  lacksBits,
  type Rule,
  refuseDatagram,
  resetConnection,
  setTo,
  targets,
} from '../linux/nftables/rules.ts'
import { publishedSource } from '../model/network/published-ports.ts'
import type { Separation } from '../model/network/separation.ts'
import { metadataChain, refusalSets, reportRules } from './host/metadata-rules.ts'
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
  natOutput,
  type Redirect,
  type RedirectRules,
  redirectRules,
  refuse,
} from './rulesets.ts'

const containerSets = {
  ...nameSets,
  /** The app's containers on this node with which this one shares a network. */
  peers: { key: ['address'] },
  ...refusalSets,
  /** Has TCP and UDP if the app may reach the metadata service. */
  metadata_access: { key: ['protocol'] },
} as const

export type ContainerSet = keyof typeof containerSets

const { destination, destinationPort, source, sourcePort } = fields
const checkMetadata = [isNotIn('metadata_access', fields.protocol), jump('check_metadata')]
const [establishedBit, relatedBit, newConnectionBit] = [0x02, 0x04, 0x08]
const isNew = hasBits(fields.connectionState, wordBytes(newConnectionBit))
const isTracked = lacksBits(
  fields.connectionState,
  wordBytes(0),
  wordBytes(establishedBit | relatedBit),
)
const isNotTcp = differs(fields.protocol, Uint8Array.of(IPPROTO_TCP))
const loopbackByte = Uint8Array.of(loopbackFirstByte)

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

/** Packets without the address of a name need not pay for the lookups in the sets. */
function skipUnlessName(firstByte: Field, address: Field, siblings: Subnet | undefined): Rule {
  const isNoSibling = siblings ? lacksBits(address, ...bitsOf(siblings)) : []
  return [isIpv4, differs(firstByte, loopbackByte), isNoSibling, accept]
}

function bitsOf(subnet: Subnet): [value: Uint8Array, mask: Uint8Array] {
  return [addressBytes(subnet.address), addressBytes(maskOf(subnet))]
}

/**
 * Lets a container begin connections only to itself and to its peers. It still responds to those
 * that the input chain has admitted. The hook comes after those that redirect.
 */
function confiningChains(): Record<string, ChainDefinition> {
  const goesToResolver = [isIpv4, equals(destination, addressBytes(resolverAddress.host))]
  const isOwnResolver = equals(destinationPort, portBytes(resolverAddress.listenerPort))
  return {
    confine: {
      hook: { ...lateOutput, priority: lateOutput.priority + 1 },
      rules: [
        [isSyn, jump('check_destination')],
        [isTcp, accept],
        [isTracked, accept],
        [jump('check_destination')],
      ],
    },
    check_destination: {
      rules: [
        [...goesToResolver, isUdp, isOwnResolver, accept],
        // Docker's own resolver can forward queries from the host's network.
        [...goesToResolver, jump('refuse')],
        [equals(fields.outputInterface, wordBytes(LOOPBACK_IFINDEX)), accept],
        [isIpv4, isIn('peers', destination), accept],
        ...refuse.rules,
      ],
    },
    refuse,
  }
}

export interface ContainerRules extends Separation {
  /** The address from which the host reaches the container, if it has a route. */
  readonly host: string | undefined
  readonly foreignTtl: number
  readonly hasResolver: boolean
  /** The subnet of the other services' names, unless those are on loopback. */
  readonly siblings?: Subnet | undefined
  /** Gets the packets that may not reach the metadata service. */
  readonly logGroup?: number | undefined
}

export function containerTable(
  {
    host,
    foreignTtl,
    hasResolver,
    siblings,
    logGroup,
    networks,
    hasOutbound = true,
  }: ContainerRules,
  redirect: Redirect,
): TableDefinition<ContainerSet> {
  const names = redirectRules(redirect)
  const resolver = resolverRules(hasResolver ? redirect : 'none')
  const forSiblings = (...rest: Rule): Rule[] =>
    siblings ? [[isIpv4, hasBits(destination, ...bitsOf(siblings)), ...rest]] : []
  const requests = [
    skipUnlessName(fields.destinationFirstByte, destination, siblings),
    ...names.requests,
    // The container's own servers would respond at the addresses that no name has.
    ...forSiblings(isSyn, resetConnection),
    ...resolver.requests,
  ]
  const responses = [
    skipUnlessName(fields.sourceFirstByte, source, siblings),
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
    ...(hasOutbound ? {} : confiningChains()),
    early_output: {
      hook: earlyOutput,
      rules: [[isSyn, ...checkMetadata], [isUdp, ...checkMetadata], ...early],
    },
    check_metadata: metadataChain('refuse_metadata'),
    refuse_metadata: { rules: [...reportRules(logGroup), ...refuse.rules] },
    late_output: { hook: lateOutput, rules: late },
    input: {
      hook: { number: nft.NF_INET_LOCAL_IN, priority: 0 },
      rules: [
        ...forSiblings(jump('to_sibling')),
        [isSyn, jump('check_sender')],
        // Between networks, other protocols such as that of `ping` are closed too.
        [networks === undefined ? isUdp : isNotTcp, isNew, jump('check_sender')],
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
        [isIpv4, equals(source, addressBytes(publishedSource)), isLocalTtl, accept],
        [isIpv4, isIn('peers', source), accept],
        ...refuse.rules,
      ],
    },
  }
  return { name: 'fnd', isOwned: false, sets: containerSets, chains }
}
