/**
 * The use of `--join` on an existing member: it finds members whose addresses changed, and notices
 * addresses that belong to another cluster.
 */
import { X509Certificate } from 'node:crypto'
import { type Place, placeText } from '../../config-cluster.ts'
import { FndError, StartError } from '../../errors.ts'
import type { Identity } from '../../raft/ports.ts'
import type { NodeId } from '../../raft/types.ts'
import { fieldOf } from '../bundles/stream.ts'
import { sightOf } from '../link/connection.ts'
import { type PeerName, peerNameOf } from '../link/identity.ts'
import { connectTls } from '../link/transport.ts'
import type { Peers } from '../link/types.ts'

export interface Where {
  readonly id: NodeId
  readonly address: string
}

export interface DiscoveryParts {
  readonly targets: readonly Place[]
  readonly clusterId: string
  /** PEM. */
  readonly authority: string
  /** No leader is known here. */
  readonly isLost: () => boolean
  readonly peers: Pick<Peers, 'call' | 'states'> & {
    /** Reports a member's current address. */
    found(id: NodeId, address: string): void
  }
}

const everyMs = 2000
const timeoutMs = 2000

/**
 * A member announces a change of its address, but several that move at once may lose each other. So
 * a node without a leader asks the peers that it reaches for the others' addresses, and also tries
 * its `--join` targets.
 */
export class Discovery implements Disposable {
  readonly #parts: DiscoveryParts
  readonly #timer: Timer
  #isSeeking = false

  constructor(parts: DiscoveryParts) {
    this.#parts = parts
    this.#timer = setInterval(() => void this.#seek(), everyMs)
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
  }

  async #seek(): Promise<void> {
    const { targets, isLost, peers } = this.#parts
    if (this.#isSeeking || !isLost()) return
    this.#isSeeking = true
    for (const target of targets) await this.#look(target)
    const near = peers.states().filter(({ isConnected }) => isConnected)
    await Promise.all(near.map(({ id }) => this.#ask(id)))
    this.#isSeeking = false
  }

  async #look(target: Place): Promise<void> {
    const { authority, clusterId, peers } = this.#parts
    const name = await nameAt(target, authority, link => sightOf(link).name)
    if (name?.clusterId === clusterId) peers.found(name.nodeId, placeText(target))
  }

  async #ask(id: NodeId): Promise<void> {
    const { peers } = this.#parts
    try {
      const { head } = await peers.call(id, 'cluster', { op: 'addresses' }, { timeoutMs })
      for (const each of Array.isArray(head) ? head : []) {
        const [other, address] = [fieldOf(each, 'id'), fieldOf(each, 'address')]
        if (typeof other === 'number' && typeof address === 'string') peers.found(other, address)
      }
    } catch (cause) {
      // The peer is asked again for as long as there is no leader.
      if (!(cause instanceof FndError)) throw cause
    }
  }
}

type Link = Parameters<typeof sightOf>[0]

/** The name in the certificate of the node at an address; undefined if there is none. */
async function nameAt(
  target: Place,
  authority: string | undefined,
  nameOf: (link: Link) => PeerName | undefined,
): Promise<PeerName | undefined> {
  let name: PeerName | undefined
  const connected = await connectTls({
    ...target,
    credentials: { authority, certificate: undefined, key: undefined },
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
export async function mustBeOfThisCluster(
  config: { readonly dataDir: string; readonly cluster: { readonly join: readonly Place[] } },
  { clusterId, nodeId }: Identity,
  nodes: readonly { readonly id: NodeId }[],
): Promise<void> {
  const [target] = config.cluster.join
  if (target === undefined || nodes.length === 0 || nodes.some(({ id }) => id !== nodeId)) return
  const name = await nameAt(target, undefined, link => {
    const certificate = link.peerCertificate
    return certificate && peerNameOf(new X509Certificate(certificate.raw))
  })
  if (name === undefined || name.clusterId === clusterId) return
  throw new StartError(
    `${config.dataDir} holds a cluster of its own (${clusterId}), and ${placeText(target)} is of ` +
      `another (${name.clusterId}): joining would lose what is in it. Give an empty directory ` +
      'with --data, or drop --join; `fnd backup` keeps what is here.',
  )
}
