/** Finds the addresses that this node and its containers use. */
import { isIPv4 } from 'node:net'
import { type Subnet, subnetOf } from '../base/parse/subnet.ts'
import { readOrEmpty } from '../linux/own-cgroups.ts'
import { readRoutes } from '../linux/routes.ts'
import type { Surroundings } from './name-address.ts'

/** With systemd-resolved, only the last file names the real servers. */
const filesOfHost = ['/etc/hosts', '/etc/resolv.conf', '/run/systemd/resolve/resolv.conf']

/** `peerAddresses` are those of the cluster's nodes, and `pools` the ones that Docker reports. */
export function readSurroundings(
  peerAddresses: readonly string[],
  pools: readonly string[],
): Surroundings {
  const texts = [...filesOfHost.map(readOrEmpty), ...peerAddresses]
  return {
    used: [...readRoutes('thread-self'), ...texts.flatMap(addressesIn)],
    pools: pools.map(subnetOf).filter(({ address }) => isIPv4(address)),
  }
}

/** Comments count too, because Docker lists the servers behind its own resolver in one. */
export function addressesIn(text: string): Subnet[] {
  const found = new Set(text.match(/\b\d{1,3}(?:\.\d{1,3}){3}\b/g))
  return [...found].filter(one => isIPv4(one)).map(subnetOf)
}
