/**
 * Brings the files that an instance wrote on another node to the home of its new volume. Each set
 * is `volumes/rescued/<id of the volume>.<random>/<path>/`. A set is stored first on the instance's
 * node and then on the home, and a node deletes it only when the next has it on disk. So it
 * survives restarts, follows a volume that moves, and waits for a home that is down or too old.
 */

import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { makeDir } from '../../base/files/fsync.ts'
import * as is from '../../base/shape.ts'
import { operationalError } from '../../cluster/files/kind.ts'
import { PeerUpload } from '../../cluster/link/peer-stream.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import { packPath } from '../copying/archive.ts'
import { unpackInto } from '../copying/unpack.ts'
import type { Directories } from '../directories.ts'
import { requireSpace } from '../disk/pack-writer.ts'
import { hasDirectory, moveUnlessTaken } from '../mounting/nesting.ts'
import { keyPattern, listRescuedSets, type RescuedSet } from './rescued-sets.ts'

const uploadMethod = new PeerUpload('volume.rescued-files', {
  request: is.object({ key: is.where(is.text, key => keyPattern.test(key)), path: is.text }),
  response: is.unknown,
})

export class RescuedFiles {
  readonly #cluster: ClusterParts
  readonly #dirs: Directories
  readonly #root: string
  readonly #sending = new Set<string>()

  constructor(cluster: ClusterParts, dirs: Directories, onReceived: () => void) {
    this.#cluster = cluster
    this.#dirs = dirs
    this.#root = join(dirs.root, 'rescued')
    cluster.handlers.register({
      uploads: uploadMethod.serve(async ({ key, path }, tar) => {
        await this.#receive(key, path, tar)
        onReceived()
        return {}
      }),
    })
  }

  list(): RescuedSet[] {
    return listRescuedSets(this.#root)
  }

  /** `fill` creates the directory that it is given. */
  add(volumeId: string, path: string, fill: (dir: string) => Promise<void>): Promise<void> {
    const key = `${volumeId}.${crypto.randomUUID()}`
    return this.#store(key, draft => fill(join(draft, encodeURIComponent(path))))
  }

  /** Sends a set and deletes it here. On failure, rejects with `FndError` and keeps the set. */
  async send(set: RescuedSet, to: number): Promise<void> {
    const { key, path, dir } = set
    const tar = packPath(dir, encodeURIComponent(path))
    this.#sending.add(key)
    try {
      await uploadMethod.send(this.#cluster.peers, to, { key, path }, tar)
      this.remove(set)
    } finally {
      this.#sending.delete(key)
    }
  }

  remove({ key }: RescuedSet): void {
    this.#dirs.discard(join(this.#root, key))
  }

  #receive(key: string, path: string, tar: AsyncIterable<Uint8Array>): Promise<void> {
    return this.#store(key, async draft => {
      const admit = (bytes: number) => requireSpace(draft, bytes)
      await unpackInto(tar, draft, { admit, write: this.#dirs.writeBatch })
      if (!hasDirectory(draft, encodeURIComponent(path))) throw new FndError('invalid-field')
    }).catch(cause => Promise.reject(operationalError(cause, 'volume-failed')))
  }

  async #store(key: string, fill: (draft: string) => Promise<void>): Promise<void> {
    await using scratch = this.#dirs.scratch()
    const draft = join(scratch.dir, 'set')
    mkdirSync(draft)
    await fill(draft)
    await this.#dirs.run('syncFileSystem', draft)
    await makeDir(this.#root, 0o700)
    // During a move, two nodes may send each other the same set, and both would then delete it.
    if (this.#sending.has(key)) throw new FndError('volume-busy')
    moveUnlessTaken(draft, join(this.#root, key))
  }
}
