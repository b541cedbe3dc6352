/** The rules that keep processes from the host's servers and from the metadata service. Pure. */

import { LOOPBACK_IFINDEX } from '../../linux/constants.ts'
import { type Element, type TableDefinition, wordBytes } from '../../linux/nftables/messages.ts'
import {
  accept,
  differs,
  drop,
  equals,
  fields,
  isIn,
  isNotIn,
  jump,
  leaveChain,
  type Rule,
  refuseDatagram,
  resetConnection,
  setTo,
  targets,
} from '../../linux/nftables/rules.ts'
import type { HostTarget } from '../../model/network/host-access.ts'
import { isIpv4, isTcp, isUdp } from '../rulesets.ts'
import { comesFromLoopback, goesToLoopback } from './loopback-addresses.ts'
import { metadataChain, refusalSets, reportRules, spareResolver } from './metadata-rules.ts'
import { spareResponses } from './socket-rules.ts'

export const accessSets = {
  ...refusalSets,
  /** What `--allow-host` opens to each process. */
  all_access: { key: ['uid'] },
  metadata_access: { key: ['uid'] },
  port_access: { key: ['uid', 'port'] },
  /** The TCP ports on which fnd serves calls and Redis. */
  fnd_ports: { key: ['port'] },
  /** The private ports of the apps that are not isolated. */
  shared_ports: { key: ['address', 'port'] },
} as const

export function accessElements(
  uid: number,
  allowed: readonly HostTarget[],
): Element<keyof typeof accessSets>[] {
  return allowed.map(target =>
    typeof target === 'number'
      ? { set: 'port_access', key: [uid, target] }
      : { set: `${target}_access`, key: [uid] },
  )
}

const { destination, destinationPort, uid } = fields

/**
 * The priority of a packet that a later chain refuses. A datagram is refused on its arrival, as at
 * a closed port, because a drop on its way out would fail the `send`.
 */
const refusedPriority = wordBytes(0x666e_6401)
const isRefused = equals(fields.priority, refusedPriority)
/**
 * The priority of a connection to one of a node's own ports. Two servers on one machine may have
 * the same uid, as when a backup is restored for a test, and this overrules the other's refusal.
 */
const toNodePriority = wordBytes(0x666e_6402)

export const refuseOnArrival: Rule = [isUdp, isRefused, refuseDatagram]

/** These run after the first chains of all tables. NAT may have redirected a datagram by then. */
export const lateRefusals: Rule[] = [
  [isTcp, isRefused, resetConnection],
  [isUdp, isRefused, differs(fields.outputInterface, wordBytes(LOOPBACK_IFINDEX)), drop],
]

/** Applies to a packet without a label. It must run before NAT changes the destination. */
export const checkAccess: Rule = [isIn('instances', uid), jump('check_access')]

export function accessChains(logGroup: number | undefined): TableDefinition['chains'] {
  const markAsToNode = setTo(targets.priority, toNodePriority)
  return {
    check_access: {
      rules: [
        ...goesToLoopback.map(rule => [isTcp, ...rule, jump('mark_node_ports')]),
        [isIn('all_access', uid), leaveChain],
        [isNotIn('metadata_access', uid), jump('check_metadata')],
        ...goesToLoopback.map(rule => [...rule, jump('check_loopback')]),
        // A server on all addresses would take such a client for a local one too.
        ...comesFromLoopback.map(rule => [isTcp, ...rule, jump('check_loopback')]),
      ],
    },
    mark_node_ports: {
      rules: [
        [isIn('fnd_ports', destinationPort), markAsToNode],
        [isIpv4, isIn('shared_ports', destination, destinationPort), markAsToNode],
      ],
    },
    check_metadata: metadataChain('refuse_access'),
    check_loopback: {
      rules: [
        spareResolver,
        [isIn('port_access', uid, destinationPort), leaveChain],
        [equals(fields.priority, toNodePriority), leaveChain],
        ...spareResponses,
        [jump('refuse_access')],
      ],
    },
    refuse_access: {
      rules: [...reportRules(logGroup), [setTo(targets.priority, refusedPriority), accept]],
    },
  }
}
