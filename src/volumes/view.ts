/** The volumes and their nodes as this node knows them, and the way to change their rows. */

import { FndError } from '../base/errors.ts'
import { nothing } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import { isLostFor } from '../cluster/lost-nodes.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { DirsByName } from '../model/named-volumes/layout.ts'
import { countOn, type PlacedVolume, rankNodes } from '../model/named-volumes/placement.ts'
import type { Node } from '../model/objects.ts'
import { findSnapshot } from '../model/volumes/snapshot-rows.ts'
import {
  frequentSnapshotsSince,
  type StoredSnapshot,
  type Volume,
  type VolumeChange,
} from '../model/volumes/volume.ts'
import type { Audit } from '../store/state/kinds/access/audit.ts'
import type { Contact } from './decide.ts'

/** How long a node that has announced its stop counts as restarting. */
const restartMs = 30_000

const stoppingMethod = new PeerMethod('volume.stopping', {
  request: nothing(),
  response: nothing(),
})

export class VolumeView {
  readonly #cluster: ClusterParts
  #volumes = new Map<string, Volume>()
  #nodes: readonly Node[] = []
  #isUpgraded = false
  readonly #silentSinceMs = new Map<number, number>()
  readonly #reserved = new Map<string, number>()
  readonly #everConnected = new Set<number>()
  readonly #stoppedMs = new Map<number, number>()

  constructor(cluster: ClusterParts, onChange: () => void) {
    this.#cluster = cluster
    const { store, handlers, clock } = cluster
    const load = () => {
      this.#volumes = new Map(store.state.volumes().map(one => [one.name, one]))
      this.#nodes = store.state.nodes()
    }
    for (const table of ['volumes', 'nodes']) {
      store.onTable(table, () => {
        load()
        onChange()
      })
    }
    load()
    handlers.register({
      calls: stoppingMethod.serve((_, from) => void this.#stoppedMs.set(from, clock.monotonicMs())),
    })
  }

  get(name: string): Volume | undefined {
    return this.#volumes.get(name)
  }

  all(): Volume[] {
    return [...this.#volumes.values()]
  }

  /** Throws `FndError` if the snapshot has been dropped. */
  snapshot({ id, name }: Volume, number: number): StoredSnapshot {
    const found = findSnapshot(this.#cluster.state.volumeSnapshots(id), number)
    if (found !== undefined) return found
    throw new FndError('volume-not-found', { detail: `${name} has no snapshot ${number}` })
  }

  /** Proposes a change. Rejects with `volume-changed` if the row has a newer revision by then. */
  async change({ id, revision }: Volume, change: VolumeChange, audit?: Audit): Promise<void> {
    const outcome = await this.#cluster.state.propose({
      type: 'volume.change',
      id,
      revision,
      change,
      ...(audit && { audit }),
    })
    if (!outcome.ok) throw new FndError(outcome.code)
  }

  /** Rejects with `FndError`, whose code is `volume-changed` if the row has a newer revision. */
  async deleteSnapshots({ id, revision }: Volume, numbers: readonly number[]): Promise<void> {
    const { state } = this.#cluster
    const outcome = await state.propose({ type: 'volume.snapshots.delete', id, revision, numbers })
    if (!outcome.ok) throw new FndError(outcome.code)
  }

  /**
   * Records names in the volume's row, which must precede storing files under them. Rejects if a
   * name already stands for other files.
   */
  async addNames(volume: string, names: DirsByName, replaces = false): Promise<void> {
    const { id = '', names: known } = this.get(volume) ?? {}
    const added = Object.keys(names).filter(name => known?.[name] !== names[name])
    if (added.length === 0) return
    const outcome = await this.#cluster.state.propose({ type: 'volume.name', id, names, replaces })
    if (outcome.ok) return
    const detail = `another change has put ${added.join(' or ')} outside ${volume}; deploy again`
    throw new FndError(outcome.code, { detail })
  }

  get nodeCount(): number {
    return this.#nodes.length
  }

  /** A single node loses its snapshots with its disk, and an older one cannot store these. */
  get allowsFrequentSnapshots(): boolean {
    if (this.nodeCount <= 1) return false
    this.#isUpgraded ||= this.#cluster.state.clusterVersion() >= frequentSnapshotsSince
    return this.#isUpgraded
  }

  node(id: number): Node | undefined {
    return this.#nodes.find(one => one.id === id)
  }

  nodeText(id: number): string {
    const node = this.node(id)
    return node === undefined ? `the removed node ${id}` : `${node.name} (node ${id})`
  }

  /** Notes which nodes are connected, and since when the others are silent. Call it regularly. */
  watchPeers(): void {
    const { peers, clock, nodeId } = this.#cluster
    const reached = peers.states().filter(one => one.isConnected)
    const connected = [nodeId, ...reached.map(one => one.id)]
    for (const id of [...this.#nodes.map(one => one.id), ...this.all().map(one => one.home)]) {
      if (connected.includes(id)) {
        this.#everConnected.add(id)
        if (this.#silentSinceMs.delete(id)) this.#stoppedMs.delete(id)
      } else if (!this.#silentSinceMs.has(id)) {
        const expectedMs = (this.#stoppedMs.get(id) ?? -Infinity) + restartMs
        this.#silentSinceMs.set(id, Math.max(clock.monotonicMs(), expectedMs))
      }
    }
  }

  isConnected(id: number): boolean {
    return !this.#silentSinceMs.has(id)
  }

  /** For how long a node has been silent. 0 if connected, or restarting and not yet due back. */
  silentMs(id: number): number {
    const sinceMs = this.#silentSinceMs.get(id)
    return sinceMs === undefined ? 0 : Math.max(0, this.#cluster.clock.monotonicMs() - sinceMs)
  }

  contactWith(id: number): Contact {
    if (this.isConnected(id)) return 'connected'
    return !this.mayBeBooting(id) && isLostFor('volumes', this.silentMs(id)) ? 'lost' : 'awaited'
  }

  /**
   * Whether a node that has not been seen yet may still be booting. After an outage of the whole
   * cluster, machines take very different times to boot.
   */
  mayBeBooting(id: number): boolean {
    const isUnseen = this.node(id) !== undefined && !this.#everConnected.has(id)
    return isUnseen && !isLostFor('volumesAfterBoot', this.silentMs(id))
  }

  /** The nodes that can take a volume, in the order of `rankNodes`. */
  candidates(fitting?: readonly number[], apartFrom: readonly string[] = []): number[] {
    const nodes = this.#nodes
      .filter(({ id, state }) => state === 'active' && this.isConnected(id))
      .map(({ id }) => id)
      .filter(id => fitting?.includes(id) ?? true)
    return rankNodes(nodes, this.#placed(), apartFrom)
  }

  /** How many of these volumes are on the node, or on their way to it. */
  countOn(node: number, names: readonly string[]): number {
    return countOn(node, this.#placed(), names)
  }

  /** Counts the volume for a node while its move is proposed, so that simultaneous moves spread. */
  reserve(name: string, node: number): Disposable {
    this.#reserved.set(name, node)
    return { [Symbol.dispose]: () => void this.#reserved.delete(name) }
  }

  #placed(): PlacedVolume[] {
    return this.all().map(volume => {
      const home = this.#reserved.get(volume.name)
      return home === undefined ? volume : { name: volume.name, home }
    })
  }

  /** Why a volume does not leave its drained home. */
  whyStuck({ home, failure }: Volume): string | undefined {
    if (this.node(home)?.state === 'active') return undefined
    return this.candidates().length === 0 ? 'no other node can take it' : failure
  }

  async announceStop(): Promise<void> {
    await stoppingMethod.gather(this.#cluster.peers, undefined)
  }
}
