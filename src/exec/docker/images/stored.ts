/** Moves images between the cluster's files and this node's daemon, which only caches them. */
import { mkdir, rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { Readable } from 'node:stream'
import { FndError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/log.ts'
import { Serial } from '../../../base/serial.ts'
import { layersSetting, ownImageDomain } from '../../../model/images/stored-image.ts'
import type { Bundle } from '../../../store/bundles/bundles.ts'
import type { SavedImage } from '../../../store/bundles/images/saved.ts'
import { checkSpace } from '../../../store/bundles/trees/objects.ts'
import { freeBytesMin, type Trees } from '../../../store/bundles/trees/trees.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { type FoundImage, findImage, plainText } from './inspect.ts'
import { loadArchive } from './load.ts'

/** The replicated bundles. Both methods fetch from another node if necessary. */
export interface ImageFiles {
  readonly trees: Trees
  ensure(hash: string): Promise<Bundle>
  /** Also hashes all of the bundle, and repairs it. */
  ensureWhole(hash: string): Promise<void>
}

export interface StoredImagesOptions {
  readonly engine: Engine
  readonly files: ImageFiles
  readonly dataDir: string
  readonly log: Logger
  readonly timeoutMs: number
}

/** Room for the files of an archive that describe its layers, and are not stored. */
const metadataBytesMax = 2 ** 20

/** The size that the daemon reports may be that of compressed layers, so the bytes are counted. */
function limitWrites(dir: string, bytesMax: number): (bytes: number) => void {
  let total = 0
  return bytes => {
    total += bytes
    if (total > bytesMax + metadataBytesMax)
      throw new FndError('bundle-too-large', { detail: `at most ${bytesMax} bytes` })
    checkSpace({ dir }, bytes, freeBytesMin)
  }
}

export class StoredImages {
  readonly #options: StoredImagesOptions
  /** Nodes may share a daemon, and each removes only its own tags. */
  readonly #repository: string
  readonly #loads = new Map<string, Promise<FoundImage>>()
  readonly #saves = new Serial()
  readonly #closing = new AbortController()

  constructor(options: StoredImagesOptions) {
    this.#options = options
    const node = Bun.SHA256.hash(resolve(options.dataDir), 'hex').slice(0, 12)
    this.#repository = `${ownImageDomain}/stored-${node}`
  }

  /** Loads the image into the daemon unless it is there. `name` is for messages. */
  async ensure(hash: string, name: string): Promise<FoundImage> {
    // containerd's store shows the tag before the layers are unpacked.
    const found = await findImage(this.#options.engine, this.#tagOf(hash))
    const running = this.#loads.get(hash) ?? found
    if (running !== undefined) return running
    const load = this.#load(hash, name).finally(() => this.#loads.delete(hash))
    this.#loads.set(hash, load)
    return load
  }

  isLoading(hash: string): boolean {
    return this.#loads.has(hash)
  }

  /**
   * Reads an image of at most `bytesMax` out of the daemon. Its files exist until `use` has
   * finished.
   */
  save<T>(image: FoundImage, bytesMax: number, use: (saved: SavedImage) => Promise<T>): Promise<T> {
    const { engine, dataDir, timeoutMs } = this.#options
    const dir = join(dataDir, 'saved-image')
    const remove = () => rm(dir, { recursive: true, force: true })
    return this.#saves.run(async () => {
      const { readSavedImage } = await import('../../../store/bundles/images/saved.ts')
      await remove()
      try {
        await mkdir(dir, { mode: 0o700 })
        checkSpace({ dir }, Math.min(image.bytes, bytesMax), freeBytesMin)
        const get = engine.request(docker => docker.getImage(image.id).get(), timeoutMs)
        const signal = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(timeoutMs)])
        const archive = Readable.from(await get, { signal })
        return await use(await readSavedImage(archive, dir, limitWrites(dir, bytesMax)))
      } finally {
        await remove()
      }
    })
  }

  /** Removes the images whose bundles have been collected. The next run retries a failure. */
  async collect(): Promise<void> {
    const { engine, files, log } = this.#options
    if (engine.state.kind !== 'up') return
    const warn = (cause: unknown): undefined => {
      if (!(cause instanceof DockerError || cause instanceof FndError)) throw cause
      log.warn({ reason: cause.message }, 'cannot remove unused stored images from the daemon')
    }
    const filters = { label: [layersSetting] }
    const images = await engine.request(docker => docker.listImages({ filters })).catch(warn)
    for (const tag of (images ?? []).flatMap(image => image.RepoTags ?? [])) {
      const [repository, hash = ''] = tag.split(':')
      if (repository !== this.#repository || files.trees.exists(hash)) continue
      await engine.request(docker => docker.getImage(tag).remove()).catch(warn)
    }
  }

  async close(): Promise<void> {
    this.#closing.abort()
    await Promise.allSettled(this.#loads.values())
  }

  #tagOf(hash: string): string {
    return `${this.#repository}:${hash}`
  }

  async #load(hash: string, name: string): Promise<FoundImage> {
    const { engine, files, log, timeoutMs } = this.#options
    const failed = (reason: string) =>
      new FndError('image-load-failed', { detail: `'${name}': ${reason}` })
    const { manifest } = await files.ensure(hash)
    if (manifest.kind !== 'image') throw failed(`the bundle ${hash} is not an image`)
    const { loadableArchive, readImageConfig } = await import(
      '../../../store/bundles/images/loadable.ts'
    )
    const tag = this.#tagOf(hash)
    const config = await readImageConfig(files.trees, hash)
    const labels = { [layersSetting]: hash }
    const archive = Readable.from(loadableArchive(files.trees, config, { tag, labels }))
    archive.on('error', err => log.warn({ err, image: name }, 'cannot read a stored image'))
    try {
      await loadArchive(engine, archive, timeoutMs, this.#closing.signal)
    } catch (cause) {
      if (this.#closing.signal.aborted) throw new FndError('shutting-down')
      // If a damaged layer was the reason, the next start has a repaired one.
      await files.ensureWhole(hash)
      throw cause instanceof DockerError ? failed(plainText(cause.message)) : cause
    } finally {
      archive.destroy()
    }
    const found = await findImage(engine, tag)
    if (found === undefined) throw failed('the daemon does not have it after the load')
    log.info({ image: name, bundle: hash }, 'loaded a stored image into the daemon')
    return found
  }
}
