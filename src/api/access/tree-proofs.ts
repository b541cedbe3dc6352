/**
 * Makes a token for one app send every object of a tree that its app does not have yet, even one
 * that the node has stored for another app. A hash would otherwise be enough to read that object.
 */

import { createHash, type Hash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { zstdDecompress } from 'node:zlib'
import { FndError } from '../../base/errors.ts'
import type { TreeObjects } from '../../cluster/files/bundle-port.ts'
import type { BundleLimits } from '../../store/bundles/bundles.ts'
import {
  indexBytesMax,
  invalid,
  parsePage,
  parseRoot,
  rootBytesMax,
  rootIdOf,
  type TreeEntry,
} from '../../store/bundles/trees/entries.ts'
import {
  blockBytesMax,
  type Frames,
  frameOf,
  type Missing,
  type Part,
  partsOf,
  splitFrames,
} from '../../store/bundles/trees/frames.ts'

interface Proof {
  stage: 'root' | 'pages' | 'files'
  /** The objects to send in this stage, with their sizes where those are known. */
  asked: Map<string, number>
  /** The size of the index objects that were sent. */
  indexBytes: number
}

/** Recent uploads, and the objects that they wait for. Beyond these the oldest starts over. */
const proofsMax = 100
const askedMax = 500_000
const listedMax = 50_000
/** How many of the app's trees are searched for the files of a new one. */
const searchedMax = 3

export class TreeProofs {
  readonly #trees: TreeObjects
  readonly #limits: BundleLimits
  readonly #proofs = new Map<string, Proof>()

  constructor(trees: TreeObjects, limits: BundleLimits) {
    this.#trees = trees
    this.#limits = limits
  }

  /** Stores the objects, and returns those that the app has yet to send. `own` are its bundles. */
  async receive(
    app: string,
    own: Iterable<string>,
    hash: string,
    frames: Frames,
  ): Promise<Missing> {
    const key = `${app} ${hash}`
    const first: Proof = { stage: 'root', asked: new Map([[rootIdOf(hash), 0]]), indexBytes: 0 }
    const proof = this.#proofs.get(key) ?? first
    // The proof is put back only after success, so a failed or concurrent request starts over.
    this.#proofs.delete(key)
    await this.#trees.receiveObjects(hash, verified(frames, proof), this.#limits)
    const trees = [...own].filter(one => this.#trees.has(one))
    while (proof.asked.size === 0 && proof.stage !== 'files')
      await this.#advance(proof, hash, trees)
    // A finished proof stays too, since the store may still lack objects that the app has.
    this.#keep(key, proof)
    const bytes = proof.asked.values().reduce((sum, size) => sum + size, 0)
    return { ids: proof.asked.keys().take(listedMax).toArray(), bytes }
  }

  #keep(key: string, proof: Proof): void {
    let asked = this.#proofs.values().reduce((sum, one) => sum + one.asked.size, proof.asked.size)
    for (const [oldest, { asked: its }] of this.#proofs) {
      if (this.#proofs.size < proofsMax && asked <= askedMax) break
      this.#proofs.delete(oldest)
      asked -= its.size
    }
    this.#proofs.set(key, proof)
  }

  async #advance(proof: Proof, hash: string, ownTrees: readonly string[]): Promise<void> {
    const pages = new Set(await this.#pagesOf(hash))
    const ownPages: string[][] = []
    for (const tree of ownTrees) ownPages.push(await this.#pagesOf(tree))
    const known = new Set(ownPages.flat())
    const fresh = [...pages].filter(id => !known.has(id))
    if (proof.stage === 'root') {
      proof.stage = 'pages'
      proof.asked = new Map(fresh.map(id => [id, 0]))
      return
    }
    const { filesMax } = this.#limits
    const files = new Map<string, number>()
    for (const page of fresh) {
      for (const { id, bytes = 0 } of await this.#entriesOf(page)) if (id) files.set(id, bytes)
      if (files.size > filesMax) {
        throw new FndError('bundle-too-large', { detail: `at most ${filesMax} files` })
      }
    }
    const shared = (ids: readonly string[]) => ids.filter(id => pages.has(id)).length
    const closest = ownPages.sort((a, b) => shared(b) - shared(a)).slice(0, searchedMax)
    for (const page of new Set(closest.flat()).difference(pages)) {
      for (const { id = '' } of await this.#entriesOf(page)) files.delete(id)
    }
    proof.stage = 'files'
    proof.asked = files
  }

  async #pagesOf(hash: string): Promise<string[]> {
    return parseRoot(await this.#textOf(rootIdOf(hash)))
  }

  async #entriesOf(page: string): Promise<TreeEntry[]> {
    return parsePage(await this.#textOf(page))
  }

  async #textOf(id: string): Promise<string> {
    try {
      return await readFile(this.#trees.layout.object(id), 'utf8')
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code !== 'ENOENT') throw cause
      throw new FndError('bundle-not-found', { detail: 'the upload has expired; repeat it', cause })
    }
  }
}

const decompress = promisify(zstdDecompress)

/** Passes the frames on, and strikes the objects that they hold off the proof's list. */
async function* verified(frames: Frames, proof: Proof): AsyncGenerator<Uint8Array> {
  let open: { id: string; hash: Hash; bytes: number } | undefined
  const add = ({ id, offset, data, objectBytes }: Part) => {
    if (!proof.asked.has(id)) return
    if (offset === 0) open = { id, hash: createHash('sha256'), bytes: 0 }
    if (open?.id !== id || open.bytes !== offset) throw invalid(`a part of object ${id} is missing`)
    open.hash.update(data)
    open.bytes += data.length
    if (open.bytes < objectBytes) return
    if (!id.startsWith(open.hash.digest('hex'))) {
      throw new FndError('bundle-hash-mismatch', { detail: `object ${id}` })
    }
    proof.asked.delete(id)
    if (proof.stage === 'files') return
    proof.indexBytes += objectBytes
    // The index is parsed on the event loop, an object at a time.
    if (objectBytes > 2 * rootBytesMax || proof.indexBytes > indexBytesMax) {
      throw invalid('its index is too large')
    }
  }
  for await (const compressed of splitFrames(frames)) {
    const block = await decompress(compressed, { maxOutputLength: blockBytesMax }).catch(() => {
      throw invalid(`a frame is not zstd, or holds more than ${blockBytesMax} bytes`)
    })
    for (const part of partsOf(block)) add(part)
    yield frameOf(compressed)
  }
}
