/** The tables of the direct path, of which both its containers have a copy. Pure. */
import * as nft from '../../linux/nftables/constants.ts'
import { addressBytes, type TableDefinition, wordBytes } from '../../linux/nftables/messages.ts'
import {
  differs,
  equals,
  fields,
  isIn,
  type Statement,
  setFromMap,
  targets,
} from '../../linux/nftables/rules.ts'
import { isIpv4, isTcp } from '../rulesets.ts'

const sets = {
  /** In a client: from the address and port of a name to the server's address and entry port. */
  to_server: { key: ['address', 'port'], value: ['address', 'port'] },
  /** In a server: from an entry port to the port on which the server listens. */
  from_entry: { key: ['address', 'port'], value: 'port' },
  /** In a client: the addresses to which a new connection waits for another trial of the path. */
  held: { key: ['address'] },
} as const

export type DirectSet = keyof typeof sets

const { destination, destinationPort, source } = fields
/** The chain that redirects to the relay's listeners comes later, and so gets what is left. */
const output = { number: nft.NF_INET_LOCAL_OUT, priority: -110, type: 'nat' } as const
const prerouting = { number: nft.NF_INET_PRE_ROUTING, priority: -110, type: 'nat' } as const

/** fnd gives this mark to a packet that it has held, and has the chain see the packet again. */
export const releasedMark = 0x666e_6401

/**
 * This table goes with fnd, so no rule is left that nobody keeps up to date. `own` is the
 * container's address, and `host` the one from which the relay reaches it. `enqueue` hands a
 * packet to fnd. A NAT chain sees only a connection's first packet, so the others cost nothing.
 */
export function directTable(
  own: string,
  host: string | undefined,
  enqueue?: Statement,
): TableDefinition<DirectSet> {
  const key = [destination, destinationPort]
  // A socket from before the route has 127.0.0.1 as its source, and so cannot leave the container.
  const isRouted = equals(source, addressBytes(own))
  const isNotRelayed = host === undefined ? [] : differs(source, addressBytes(host))
  const toServer = setFromMap(targets.natDestination, 'to_server', ...key)
  const fromEntry = setFromMap(targets.natDestinationPort, 'from_entry', ...key)
  const isHeld = [isIn('held', destination), differs(fields.mark, wordBytes(releasedMark))]
  const hold = enqueue === undefined ? [] : [[isIpv4, isTcp, ...isHeld, enqueue]]
  return {
    name: 'fnd-direct',
    isOwned: true,
    sets,
    chains: {
      output: { hook: output, rules: [...hold, [isIpv4, isTcp, isRouted, toServer]] },
      prerouting: { hook: prerouting, rules: [[isIpv4, isTcp, isNotRelayed, fromEntry]] },
    },
  }
}

/** The kernel translates open connections only while a NAT chain exists. This one outlives fnd. */
export const lastingTable: TableDefinition<never> = {
  name: 'fnd-keep-nat',
  isOwned: false,
  sets: {},
  chains: { output: { hook: output, rules: [] } },
}
