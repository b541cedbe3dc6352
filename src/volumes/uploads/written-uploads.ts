/**
 * The claimed files of containers that have stopped. Each set is stored first on its container's
 * node and then on the volume's home. A node deletes it only when the next has it on disk.
 */

import { renameSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { fsyncDirSync, makeDir } from '../../base/files/fsync.ts'
import * as is from '../../base/shape.ts'
import { operationalError } from '../../cluster/files/kind.ts'
import { PeerUpload } from '../../cluster/link/peer-stream.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import { claimFileOf, writtenUploadsDirOf } from '../../exec/docker/files/upload-claims.ts'
import { spaceForVolumes } from '../../store/disk/volume-space.ts'
import { entriesOfPath, packEntries } from '../copying/archive.ts'
import { unpackInto } from '../copying/unpack.ts'
import type { Directories } from '../directories.ts'
import { moveUnlessTaken } from '../mounting/nesting.ts'
import { listUploadSets, type UploadSet } from './sets.ts'

const sendMethod = new PeerUpload('volume.written-upload', {
  request: is.object({ id: is.where(is.text, id => /^[\w-]+$/.test(id)) }),
  response: is.unknown,
})

export class WrittenUploads {
  readonly root: string
  readonly #cluster: ClusterParts
  readonly #dirs: Directories
  readonly #sending = new Set<string>()

  constructor(cluster: ClusterParts, dirs: Directories) {
    this.root = writtenUploadsDirOf(dirname(dirs.root))
    this.#cluster = cluster
    this.#dirs = dirs
    cluster.handlers.register({
      uploads: sendMethod.serve(({ id }, tar) =>
        this.#receive(id, tar).then(
          () => ({}),
          cause => Promise.reject(operationalError(cause, 'volume-failed')),
        ),
      ),
    })
  }

  list(): UploadSet[] {
    return listUploadSets(this.root)
  }

  markTaken({ dir }: UploadSet, path: string): void {
    const parent = dirname(join(dir, path))
    renameSync(parent, `${parent}.taken`)
    fsyncDirSync(dir)
  }

  /** Deletes the claim first, or missing files would be taken for deletions by the container. */
  async remove({ dir }: UploadSet): Promise<void> {
    rmSync(claimFileOf(dir), { force: true })
    fsyncDirSync(dir)
    await this.#dirs.run('removeTree', dir)
  }

  async send(set: UploadSet, to: number): Promise<void> {
    const { id, dir } = set
    this.#sending.add(id)
    try {
      const tar = packEntries(entriesOfPath(Buffer.from(dir), id, true))
      await sendMethod.send(this.#cluster.peers, to, { id }, tar)
      await this.remove(set)
    } finally {
      this.#sending.delete(id)
    }
  }

  async #receive(id: string, tar: AsyncIterable<Uint8Array>): Promise<void> {
    await using scratch = this.#dirs.scratch()
    const admit = (bytes: number): void => {
      if (spaceForVolumes(scratch.dir).spareBytes < bytes) throw new FndError('disk-full')
    }
    const withOwners = process.geteuid?.() === 0
    const write = this.#dirs.writeBatch
    await unpackInto(tar, scratch.dir, { admit, write, isExact: true, withOwners })
    await this.#dirs.run('syncFileSystem', scratch.dir)
    await makeDir(this.root, 0o700)
    // During a move, two nodes may send each other the same set, and both would then delete it.
    if (this.#sending.has(id)) throw new FndError('volume-busy')
    moveUnlessTaken(join(scratch.dir, id), join(this.root, id))
  }
}
