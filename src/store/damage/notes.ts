/**
 * What a start needs to know in order to repair state machines that it cannot open:
 * `store/peers.json` has the addresses of the other members, and `store/damaged` exists from the
 * discovery of damage to its repair.
 */

import { existsSync, readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { writePrivateFile } from '../../base/files/fsync.ts'
import { Serial } from '../../base/serial.ts'
import type { Node } from '../../model/objects.ts'

export interface PeerAddress {
  readonly id: number
  readonly address: string
}

export class RepairNotes {
  readonly #peersPath: string
  readonly #damagedPath: string
  #peers: readonly PeerAddress[]
  #isDamaged: boolean
  readonly #writes = new Serial()

  constructor(dataDir: string) {
    this.#peersPath = join(dataDir, 'store', 'peers.json')
    this.#damagedPath = join(dataDir, 'store', 'damaged')
    this.#peers = readPeers(this.#peersPath)
    this.#isDamaged = existsSync(this.#damagedPath)
  }

  get peers(): readonly PeerAddress[] {
    return this.#peers
  }

  get isDamaged(): boolean {
    return this.#isDamaged
  }

  /** Resolves when the changes so far are written. */
  get saved(): Promise<void> {
    return this.#writes.settled()
  }

  savePeers(nodes: readonly Node[], ownId: number): void {
    const others = nodes.filter(({ id }) => id !== ownId)
    const peers = others.map(({ id, peerAddress }) => ({ id, address: peerAddress }))
    const text = JSON.stringify(peers)
    if (text === JSON.stringify(this.#peers)) return
    this.#peers = peers
    this.#save(this.#peersPath, text)
  }

  markDamaged(isDamaged: boolean): void {
    if (isDamaged === this.#isDamaged) return
    this.#isDamaged = isDamaged
    this.#save(this.#damagedPath, isDamaged ? '' : undefined)
  }

  /** For a node that no longer belongs to its cluster. */
  clear(): Promise<void> {
    this.savePeers([], 0)
    this.markDamaged(false)
    return this.#writes.settled()
  }

  #save(path: string, text: string | undefined): void {
    const write = () =>
      text === undefined ? rm(path, { force: true }) : writePrivateFile(path, text)
    // A full or failing disk has its own warning. Without a note, a start only reports the damage.
    this.#writes.run(write).catch(() => undefined)
  }
}

function readPeers(path: string): PeerAddress[] {
  try {
    const peers: PeerAddress[] = JSON.parse(readFileSync(path, 'utf8'))
    return peers.filter(({ id, address }) => Number.isInteger(id) && typeof address === 'string')
  } catch {
    return []
  }
}
