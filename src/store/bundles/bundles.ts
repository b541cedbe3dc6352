/**
 * Content-addressed bundle storage. `<dir>/sha256-<hex>/` holds the unpacked tar whose SHA-256 is
 * `<hex>`. `<dir>/sha256-<hex>.tar` holds the tar itself for other nodes, because it cannot be
 * rebuilt from the unpacked files. A bundle is renamed into position once it is durable, and never
 * changes, so a directory that exists is ready for use. The bundles of services are in
 * `<dir>/trees/` (trees/layout.ts).
 */
import { randomBytes } from 'node:crypto'
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
} from 'node:fs'
import { chmod, cp, type FileHandle, mkdir, open, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { fsyncDir, fsyncFile, writeAll } from '../../base/fsync.ts'
import { type BundleManifest, manifestBytesMax, parseManifest } from '../../model/manifest.ts'
import { treeFilesMax } from '../../model/objects.ts'
import type { Frames, Missing } from './trees/frames.ts'
import { hashPattern } from './trees/layout.ts'
import { Trees } from './trees/trees.ts'
import type { BundleLimits, UnpackResult } from './unpack.ts'

export type { Manifest } from '../../model/manifest.ts'
export type { BundleLimits } from './unpack.ts'

export interface Bundle {
  readonly dir: string
  /**
   * Set if `dir` holds only the manifest and what differs from this directory, as the upper of two
   * lower layers of an overlay. Only services have it.
   */
  readonly base?: string
  readonly manifest: BundleManifest
}

/** The bytes that a bundle was made from. */
export interface BundleTar {
  readonly bytes: number
  /** The iteration throws when the bundle is removed meanwhile. */
  readonly chunks: AsyncIterable<Uint8Array>
}

/** For a tree that a server has accepted before, perhaps with a higher limit. */
export const storedTreeLimits = { bytesMax: 1024 ** 4, filesMax: treeFilesMax }

const tarPattern = /^(sha256-[0-9a-f]{64})\.tar$/
const temporaryPrefix = '.tmp-'
const chunkBytes = 64 * 1024

export class Bundles implements AsyncDisposable {
  readonly trees: Trees
  readonly #dir: string
  readonly #cache = new Map<string, Bundle>()
  /** Bundles that were renamed into place but not fsynced yet. */
  readonly #unsynced = new Set<string>()
  readonly #listeners = new Set<(hash: string) => void>()
  /** Removal of what an earlier process left behind. */
  readonly #cleaning: Promise<void>

  constructor(dir: string) {
    this.#dir = dir
    // Not listable, so that a function that runs without namespaces finds only bundles whose hash
    // it knows.
    if (mkdirSync(dir, { recursive: true }) !== undefined) chmodSync(dir, 0o711)
    this.trees = new Trees(join(dir, 'trees'), hash => this.#announce(hash))
    const names = readdirSync(dir)
    const known = new Set(names)
    // A tar is created before its directory and removed after it, so a crash may orphan one.
    const isOrphan = (name: string) => !known.has(tarPattern.exec(name)?.[1] ?? name)
    // Removed synchronously, because a tar of the same name may be uploaded again.
    for (const name of names.filter(isOrphan)) rmSync(join(dir, name))
    // A killed process may have renamed a bundle without syncing the directory.
    if (names.length > 0) fsyncFile(dir)
    this.#cleaning = this.#removeAll(names.filter(name => name.startsWith(temporaryPrefix)))
  }

  /**
   * Stores the tar that `stream` yields under its hash, `sha256-<hex>`. Does not read the stream
   * if the bundle is already stored. Rejects with `FndError`.
   */
  async put(
    hash: string,
    stream: AsyncIterable<Uint8Array>,
    limits: BundleLimits,
  ): Promise<Bundle> {
    if (!hashPattern.test(hash)) throw new FndError('bundle-hash-invalid', { detail: hash })
    const existing = this.get(hash)
    if (existing !== undefined && this.touch(hash)) return existing
    const temporary = join(this.#dir, temporaryPrefix + randomBytes(12).toString('hex'))
    const tarPath = `${temporary}.tar`
    await mkdir(temporary)
    try {
      chmodSync(temporary, 0o755)
      // Loaded when first needed: the tar library would cost every start several milliseconds.
      const { unpack } = await import('./unpack.ts')
      const unpacked = await withTarCopy(tarPath, stream, chunks =>
        unpack(chunks, temporary, limits),
      )
      if (`sha256-${unpacked.hash}` !== hash) {
        const detail = `the uploaded bundle is sha256-${unpacked.hash}`
        throw new FndError('bundle-hash-mismatch', { detail })
      }
      const manifest = await readManifest(temporary, unpacked)
      // An overlay shows the instance these modes. It never writes to the files themselves.
      const isWritable = manifest.kind === 'service' || manifest.writable === true
      for (const [path, { isExecutable }] of isWritable ? unpacked.files : []) {
        await chmod(join(temporary, path), isExecutable ? 0o755 : 0o644)
      }
      await this.#publish(temporary, tarPath, hash)
      const bundle = this.#addToCache(hash, { dir: join(this.#dir, hash), manifest })
      this.#announce(hash)
      return bundle
    } finally {
      // After a successful publish these no longer exist.
      await rm(temporary, { recursive: true, force: true })
      await rm(tarPath, { force: true })
    }
  }

  /** See `Trees.receive`. */
  putTree(hash: string, frames: Frames, limits: BundleLimits): Promise<Missing> {
    return this.trees.receive(hash, frames, limits)
  }

  /** Creates the directory `target` as a writable copy of a bundle. */
  async copy(hash: string, target: string): Promise<void> {
    if (this.trees.has(hash)) return this.trees.copy(hash, target)
    await cp(join(this.#dir, hash), target, { recursive: true, verbatimSymlinks: true })
  }

  /** Subscribes to newly stored bundles. Returns an unsubscriber. */
  onStored(listener: (hash: string) => void): () => void {
    this.#listeners.add(listener)
    return () => {
      this.#listeners.delete(listener)
    }
  }

  /**
   * Returns whether the bundle and its tar are stored locally. Also renews the grace period, so
   * that `collect` leaves the bundle for the deploy in progress.
   */
  touch(hash: string): boolean {
    if (this.trees.touch(hash)) return true
    if (!hashPattern.test(hash) || this.#unsynced.has(hash)) return false
    const paths = [join(this.#dir, hash), this.#tarPath(hash)]
    if (paths.some(path => statSync(path, { throwIfNoEntry: false }) === undefined)) return false
    utimesSync(join(this.#dir, hash), new Date(), new Date())
    return true
  }

  /** `touch` as a promise, to match the interface of the cluster's replicator. */
  async confirm(hash: string): Promise<boolean> {
    return this.touch(hash)
  }

  /** Undefined when this node does not hold it. Trees, and bundles of an older fnd, have none. */
  tar(hash: string): BundleTar | undefined {
    if (!hashPattern.test(hash)) return undefined
    const path = this.#tarPath(hash)
    const found = statSync(path, { throwIfNoEntry: false })
    return found === undefined
      ? undefined
      : { bytes: found.size, chunks: chunksOf(path, found.size) }
  }

  /** Undefined when this node does not hold the bundle. */
  get(hash: string): Bundle | undefined {
    const cached = this.#cache.get(hash)
    if (cached !== undefined) return cached
    if (!hashPattern.test(hash)) return undefined
    const { layout } = this.trees
    const isTree = this.trees.has(hash)
    const dir = isTree ? layout.files(hash) : join(this.#dir, hash)
    const path = join(dir, 'fnd.json')
    if (statSync(path, { throwIfNoEntry: false }) === undefined) return undefined
    const base = isTree ? layout.baseOf(hash) : undefined
    const manifest = parseManifest(readFileSync(path, 'utf8'))
    return this.#addToCache(hash, { dir, manifest, ...(base && { base: layout.files(base) }) })
  }

  /** Lists the bundles that are durable on this node, together with their tars. */
  async listStored(): Promise<Set<string>> {
    const names = new Set(await readdir(this.#dir))
    const isStored = (name: string) => names.has(`${name}.tar`) && !this.#unsynced.has(name)
    return new Set([...[...names].filter(isStored), ...this.trees.list()])
  }

  list(): string[] {
    return readdirSync(this.#dir)
      .filter(name => hashPattern.test(name))
      .sort()
  }

  /**
   * Removes unreferenced bundles that were last stored more than `olderThanMs` ago, because a
   * deploy puts its bundle before it creates the function. Returns their hashes.
   */
  async collect(referenced: ReadonlySet<string>, olderThanMs: number): Promise<string[]> {
    const removed: string[] = []
    for (const hash of this.list()) {
      if (referenced.has(hash)) continue
      // No `await` before the rename, or `touch` could run in between.
      const { mtimeMs } = statSync(join(this.#dir, hash))
      if (Date.now() - mtimeMs < olderThanMs) continue
      this.#cache.delete(hash)
      // Renamed first, so that no instance starts from a half-deleted bundle.
      const trashName = temporaryPrefix + randomBytes(12).toString('hex')
      renameSync(join(this.#dir, hash), join(this.#dir, trashName))
      rmSync(this.#tarPath(hash), { force: true })
      await this.#removeAll([trashName])
      removed.push(hash)
    }
    const forget = (hash: string) => this.#cache.delete(hash)
    return [...removed, ...(await this.trees.collect(referenced, olderThanMs, forget))]
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cleaning
    await this.trees[Symbol.asyncDispose]()
  }

  /** Both renames happen in one turn, so that `collect` sees both or neither. */
  async #publish(temporary: string, tarPath: string, hash: string): Promise<void> {
    // The tar goes first: a bundle without its tar could not be replicated.
    renameSync(tarPath, this.#tarPath(hash))
    const dir = join(this.#dir, hash)
    try {
      renameSync(temporary, dir)
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      // Another put of the same content was first; its directory holds the same bytes.
      if (code !== 'ENOTEMPTY' && code !== 'EEXIST') throw error
      utimesSync(dir, new Date(), new Date())
    }
    this.#unsynced.add(hash)
    try {
      await fsyncDir(this.#dir)
    } finally {
      this.#unsynced.delete(hash)
    }
  }

  #tarPath(hash: string): string {
    return join(this.#dir, `${hash}.tar`)
  }

  #announce(hash: string): void {
    for (const listener of this.#listeners) listener(hash)
  }

  #addToCache(hash: string, bundle: Bundle): Bundle {
    this.#cache.set(hash, bundle)
    return bundle
  }

  async #removeAll(names: readonly string[]): Promise<void> {
    for (const name of names) await rm(join(this.#dir, name), { recursive: true, force: true })
  }
}

/**
 * Passes `stream` to `use` and copies it to a file, which is durable when this returns and which
 * functions cannot read.
 */
async function withTarCopy<T>(
  path: string,
  stream: AsyncIterable<Uint8Array>,
  use: (chunks: AsyncIterable<Uint8Array>) => Promise<T>,
): Promise<T> {
  const file = await open(path, 'wx', 0o600)
  try {
    const result = await use(copyChunks(stream, file))
    await file.sync()
    return result
  } finally {
    await file.close()
  }
}

async function* copyChunks(
  stream: AsyncIterable<Uint8Array>,
  file: FileHandle,
): AsyncGenerator<Uint8Array> {
  for await (const chunk of stream) {
    await writeAll(file, chunk)
    yield chunk
  }
}

/** Opens the file for each chunk, so that an abandoned iteration leaves nothing open. */
async function* chunksOf(path: string, bytes: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes; at += chunkBytes) {
    yield await Bun.file(path)
      .slice(at, Math.min(at + chunkBytes, bytes))
      .bytes()
  }
}

async function readManifest(dir: string, unpacked: UnpackResult): Promise<BundleManifest> {
  const file = unpacked.files.get('fnd.json')
  if (file === undefined) throw invalid('fnd.json is missing at its root')
  if (file.bytes > manifestBytesMax) throw invalid('fnd.json is too large')
  const manifest = parseManifest(await readFile(join(dir, 'fnd.json'), 'utf8'))
  if (manifest.kind === 'service') return manifest
  const entry = unpacked.files.get(manifest.entry)
  if (entry === undefined) throw invalid(`the entry ${manifest.entry} is missing`)
  if (manifest.kind === 'program' && !entry.isExecutable) {
    throw invalid(`the entry ${manifest.entry} is not executable`)
  }
  return manifest
}

function invalid(detail: string): FndError {
  return new FndError('bundle-invalid', { detail })
}
