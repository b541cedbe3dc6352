/**
 * Handles `--join` on a node that is already a member: finds members whose addresses changed, and
 * detects addresses that belong to another cluster.
 */

import { X509Certificate } from 'node:crypto'
import { FndError, StartError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import { type Address, formatAddress } from '../../base/parse/address.ts'
import { SingleFlight } from '../../base/serial.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { Identity } from '../../raft/ports.ts'
import { connectionInfoOf } from '../link/connection.ts'
import { type PeerName, peerNameOf } from '../link/identity.ts'
import { connectTls } from '../link/transport.ts'
import type { Peers } from '../link/types.ts'
import { callCluster } from './cluster-method.ts'

export interface NodeAddress {
  readonly id: NodeId
  readonly address: string
}

export interface DiscoveryDeps {
  readonly targets: readonly Address[]
  readonly clusterId: string
  /** The cluster's CA certificate, as PEM. */
  readonly ca: string
  readonly isLeaderless: () => boolean
  readonly peers: Pick<Peers, 'call' | 'states'> & {
    /** Reports a member's current address. */
    found(id: NodeId, address: string): void
  }
}

const everyMs = 2000
const timeoutMs = 2000

/**
 * A member announces a change of its address, but several that move at once may lose each other. So
 * a node without a leader queries the peers that it reaches for the others' addresses, and also
 * tries its `--join` targets.
 */
export class Discovery implements Disposable {
  readonly #deps: DiscoveryDeps
  readonly #timer: Disposable

  constructor(deps: DiscoveryDeps) {
    this.#deps = deps
    const search = new SingleFlight(() => this.#search())
    this.#timer = every(systemClock, 'searching for peers', everyMs, () => search.run())
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]()
  }

  async #search(): Promise<void> {
    const { targets, isLeaderless, peers } = this.#deps
    if (!isLeaderless()) return
    for (const target of targets) await this.#probe(target)
    const connected = peers.states().filter(({ isConnected }) => isConnected)
    await Promise.all(connected.map(({ id }) => this.#fetchAddresses(id)))
  }

  async #probe(target: Address): Promise<void> {
    const { ca, clusterId, peers } = this.#deps
    const name = await fetchPeerName(target, ca, link => connectionInfoOf(link).name)
    if (name?.clusterId === clusterId) peers.found(name.nodeId, formatAddress(target))
  }

  async #fetchAddresses(id: NodeId): Promise<void> {
    const { peers } = this.#deps
    try {
      const found = await callCluster(peers, id, { op: 'addresses' }, timeoutMs)
      for (const other of found) peers.found(other.id, other.address)
    } catch (cause) {
      // The next search retries, for as long as there is no leader.
      if (!(cause instanceof FndError)) throw cause
    }
  }
}

type Link = Parameters<typeof connectionInfoOf>[0]

/** The name in the certificate of the node at an address; undefined if there is none. */
async function fetchPeerName(
  target: Address,
  ca: string | undefined,
  nameOf: (link: Link) => PeerName | undefined,
): Promise<PeerName | undefined> {
  let name: PeerName | undefined
  const connected = await connectTls({
    ...target,
    credentials: { ca, certificate: undefined, key: undefined },
    timeoutMs,
    check: link => {
      name = nameOf(link)
      return undefined
    },
  })
  if (connected.ok) connected.link.destroy()
  return name
}

/**
 * Refuses a start with `--join` on a directory that is a cluster of its own. Checked only while
 * this node knows no other; unreachable targets prove nothing.
 */
export async function checkJoinTargetCluster(
  config: { readonly dataDir: string; readonly cluster: { readonly join: readonly Address[] } },
  { clusterId, nodeId }: Identity,
  nodes: readonly { readonly id: NodeId }[],
): Promise<void> {
  const [target] = config.cluster.join
  if (target === undefined || nodes.length === 0 || nodes.some(({ id }) => id !== nodeId)) return
  const name = await fetchPeerName(target, undefined, link => {
    const certificate = link.peerCertificate
    return certificate && peerNameOf(new X509Certificate(certificate.raw))
  })
  if (name === undefined || name.clusterId === clusterId) return
  throw new StartError(
    `${config.dataDir} already holds a cluster of its own (${clusterId}), and ` +
      `${formatAddress(target)} belongs to a different one (${name.clusterId}). Joining would ` +
      'lose this data. Pass an empty directory with --data, or remove --join. To save the ' +
      'data, run `fnd backup`.',
  )
}
