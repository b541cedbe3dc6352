/**
 * Content-addressed bundle storage. `<dir>/sha256-<hex>/` holds the unpacked tar whose SHA-256 is
 * `<hex>`. `<dir>/sha256-<hex>.tar` holds the tar itself for other nodes, because it cannot be
 * rebuilt from the unpacked files, and `<dir>/sha256-<hex>.json` lists those files. A bundle is
 * renamed into position once it is durable, and only a repair changes it. The bundles of services
 * are in `<dir>/trees/` (trees/layout.ts).
 */

import { randomBytes } from 'node:crypto'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { chmod, cp, type FileHandle, mkdir, open, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { fsyncDir, fsyncFile, writeAll } from '../../base/files/fsync.ts'
import {
  type BundleManifest,
  manifestBytesMax,
  parseManifest,
} from '../../model/manifests/manifest.ts'
import { treeFilesMax } from '../../model/objects.ts'
import { DamagedFiles } from '../damaged-files.ts'
import { CheckThreads } from '../disk/check-threads.ts'
import { describe, type Effort, isCopyIntact, unlessDamaged } from './compare.ts'
import { briefEntriesOf, listPathOf } from './inspect.ts'
import { invalid } from './trees/entries.ts'
import type { Frames, Missing } from './trees/frames.ts'
import { hashPattern } from './trees/layout.ts'
import { Trees } from './trees/trees.ts'
import type { BundleLimits, UnpackResult } from './unpack.ts'
import { Verifier } from './verifier.ts'

export type { Manifest } from '../../model/manifests/manifest.ts'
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
export const storedTreeLimits = { bytesMax: 1024 ** 4, filesMax: treeFilesMax, wasAccepted: true }

const namePattern = /^(sha256-[0-9a-f]{64})(?:\.tar|\.json)?$/
const temporaryPrefix = '.tmp-'
const chunkBytes = 64 * 1024

export class Bundles implements AsyncDisposable {
  readonly trees: Trees
  readonly damaged = new DamagedFiles()
  readonly #threads = new CheckThreads()
  readonly #verifier: Verifier
  readonly #replacedMs = new Map<string, number>()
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
    this.trees = new Trees(join(dir, 'trees'), {
      damaged: this.damaged,
      passed: () => this.#verifier.passed(),
      onStored: hash => this.#announce(hash),
    })
    this.#verifier = new Verifier({
      dir,
      damaged: this.damaged,
      threads: this.#threads,
      exists: hash => this.trees.exists(hash) || this.#isUnpackable(hash),
      repair: hash => (this.trees.exists(hash) ? this.trees.repair(hash) : this.#repair(hash)),
    })
    this.damaged.onChange((hash, { canRun }, isRepaired) => {
      this.#cache.delete(hash)
      if (!canRun) this.#replacedMs.set(hash, Date.now())
      if (isRepaired) this.#announce(hash)
    })
    const names = readdirSync(dir)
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
    await this.verify(hash)
    const existing = this.get(hash)
    if (existing !== undefined && this.touch(hash)) return existing
    const bundle = await this.#unpack(hash, stream, limits)
    this.#announce(hash)
    return bundle
  }

  /**
   * Checks a bundle, if it is stored, and repairs it if this node's own files suffice. Otherwise it
   * is listed in `damaged`, and counts as not stored. Rejects with `FndError`.
   */
  verify(hash: string, effort?: Effort): Promise<void> {
    return this.#verifier.verify(hash, effort)
  }

  async #unpack(
    hash: string,
    stream: AsyncIterable<Uint8Array>,
    limits: BundleLimits,
  ): Promise<Bundle> {
    const temporary = join(this.#dir, temporaryPrefix + randomBytes(12).toString('hex'))
    const tarPath = `${temporary}.tar`
    await mkdir(temporary)
    try {
      chmodSync(temporary, 0o755)
      // Loaded when first needed: the tar library would cost every start several milliseconds.
      const { unpack } = await import('./unpack.ts')
      const hasher = new Bun.CryptoHasher('sha256')
      const unpacked = await withTarCopy(tarPath, stream, chunks =>
        unpack(chunks, temporary, limits, hasher),
      )
      const uploaded = `sha256-${hasher.digest('hex')}`
      if (uploaded !== hash) {
        const detail = `the uploaded bundle is ${uploaded}`
        throw new FndError('bundle-hash-mismatch', { detail })
      }
      const manifest = await readManifest(temporary, unpacked)
      // An overlay shows the instance these modes. It never writes to the files themselves.
      const isWritable = manifest.kind === 'service' || manifest.writable === true
      for (const [path, { isExecutable }] of isWritable ? unpacked.files : []) {
        await chmod(join(temporary, path), isExecutable ? 0o755 : 0o644)
      }
      const list = listPathOf(this.#dir, hash)
      const isNew = !existsSync(join(this.#dir, hash))
      writeFileSync(list, JSON.stringify(unpacked.entries), { mode: 0o600 })
      if (!isNew) utimesSync(list, 0, 0)
      const { differences = [] } = isNew ? {} : await this.#threads.inspect(this.#dir, hash, {})
      const reason = describe(differences)
      if (reason !== undefined) this.damaged.add(hash, { reason, canRun: false })
      await this.#publish(temporary, tarPath, hash, reason !== undefined)
      this.damaged.markRepaired(hash)
      return this.#addToCache(hash, { dir: join(this.#dir, hash), manifest })
    } finally {
      // After a publish this is the directory that was replaced or not needed, if any.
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

  /** Checks a copy that was finished at `copiedMs`, unless that would delay a start noticeably. */
  isCopyIntact(hash: string, dir: string, copiedMs: number): boolean {
    if (copiedMs <= (this.replacedMs(hash) ?? 0)) return false
    const entries = briefEntriesOf(this.#dir, hash)
    return entries === undefined || isCopyIntact(dir, entries, copiedMs)
  }

  /** When the code was last found damaged or repaired. What was made from it before is suspect. */
  replacedMs(hash: string): number | undefined {
    return this.#replacedMs.get(hash)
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
    if (!hashPattern.test(hash) || this.#unsynced.has(hash) || this.damaged.has(hash)) return false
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
    if (!hashPattern.test(hash) || this.damaged.has(hash)) return undefined
    const path = this.#tarPath(hash)
    const found = statSync(path, { throwIfNoEntry: false })
    return found === undefined
      ? undefined
      : { bytes: found.size, chunks: chunksOf(path, found.size) }
  }

  /** Undefined when this node does not hold the bundle, or knows that its code is damaged. */
  get(hash: string): Bundle | undefined {
    const cached = this.#cache.get(hash)
    if (cached !== undefined) return cached
    if (!hashPattern.test(hash) || this.damaged.get(hash)?.canRun === false) return undefined
    const { layout } = this.trees
    const isTree = this.trees.has(hash)
    const dir = isTree ? layout.files(hash) : join(this.#dir, hash)
    const manifest = storedManifest(dir)
    if (manifest === undefined) return undefined
    const base = isTree ? layout.baseOf(hash) : undefined
    return this.#addToCache(hash, { dir, manifest, ...(base && { base: layout.files(base) }) })
  }

  /** Lists the bundles that are durable on this node, together with their tars. */
  async listStored(): Promise<Set<string>> {
    const names = new Set(await readdir(this.#dir))
    const isStored = (name: string) =>
      names.has(`${name}.tar`) && !this.#unsynced.has(name) && !this.damaged.has(name)
    return new Set([...[...names].filter(isStored), ...this.trees.list()])
  }

  list(): string[] {
    return readdirSync(this.#dir)
      .filter(name => hashPattern.test(name))
      .sort()
  }

  /**
   * Removes unreferenced bundles that were last stored more than `olderThanMs` ago, because a
   * deploy puts its bundle before it creates the function. `isSpent` ends that wait early. Returns
   * their hashes.
   */
  async collect(
    referenced: ReadonlySet<string>,
    olderThanMs: number,
    isSpent?: (hash: string, renewedMs: number) => boolean,
  ): Promise<string[]> {
    const isDue = (hash: string, path: string): boolean => {
      const renewedMs = Math.floor(statSync(path).mtimeMs)
      return Date.now() - renewedMs >= olderThanMs || isSpent?.(hash, renewedMs) === true
    }
    const removed: string[] = []
    const forget = (hash: string) => {
      this.#cache.delete(hash)
      this.damaged.forget(hash)
      this.#replacedMs.delete(hash)
      this.#verifier.forget(hash)
    }
    const hashes = readdirSync(this.#dir).flatMap(name => namePattern.exec(name)?.[1] ?? [])
    for (const hash of new Set(hashes)) {
      if (referenced.has(hash)) continue
      // A crash may leave a part of these. No `await` before the rename, or `touch` could run.
      const paths = [join(this.#dir, hash), this.#tarPath(hash), listPathOf(this.#dir, hash)]
      const first = paths.find(path => existsSync(path))
      if (first === undefined || !isDue(hash, first)) continue
      forget(hash)
      // Renamed first, so that no instance starts from a half-deleted bundle.
      const trashName = temporaryPrefix + randomBytes(12).toString('hex')
      renameSync(first, join(this.#dir, trashName))
      for (const path of paths) rmSync(path, { force: true })
      await this.#removeAll([trashName])
      removed.push(hash)
    }
    return [...removed, ...(await this.trees.collect(referenced, isDue, forget))]
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cleaning
    this.#threads[Symbol.dispose]()
    await this.trees[Symbol.asyncDispose]()
    await this.#verifier[Symbol.asyncDispose]()
  }

  #isUnpackable(hash: string): boolean {
    if (!hashPattern.test(hash)) return false
    return existsSync(join(this.#dir, hash)) || existsSync(this.#tarPath(hash))
  }

  /** Unpacks the tar again. That also makes the list for a bundle of an earlier release. */
  async #repair(hash: string): Promise<void> {
    const { originals, differences } = await this.#threads.inspect(this.#dir, hash, {
      isFull: true,
    })
    const reason = describe(differences ?? [])
    if (differences?.every(({ how }) => how === 'extra')) {
      // Without namespaces an instance may have written them, and it keeps its directory.
      await this.#removeAll(differences.map(({ path }) => join(hash, path)))
      if (reason !== undefined) this.damaged.add(hash, { reason, canRun: true })
      if (originals.length === 0) return this.damaged.markRepaired(hash)
      return this.damaged.add(hash, { reason: 'its archive has changed', canRun: true })
    }
    const damage = { reason: reason ?? 'its archive has changed', canRun: false }
    const tar = statSync(this.#tarPath(hash), { throwIfNoEntry: false })
    if (tar === undefined || originals.length > 0) return this.damaged.add(hash, damage)
    if (reason !== undefined) this.damaged.add(hash, damage)
    try {
      await this.#unpack(hash, chunksOf(this.#tarPath(hash), tar.size), storedTreeLimits)
    } catch (cause) {
      // A full disk must not stop the functions of an earlier release, whose tars are intact.
      if (reason === undefined && ['disk-full', 'ENOSPC'].includes(Object(cause).code)) return
      throw cause
    }
    this.#announce(hash)
  }

  /** All renames happen in one turn, so that `collect` sees all or none. */
  async #publish(
    temporary: string,
    tarPath: string,
    hash: string,
    isReplacing: boolean,
  ): Promise<void> {
    // The tar goes first: a bundle without its tar could not be replicated.
    renameSync(tarPath, this.#tarPath(hash))
    const dir = join(this.#dir, hash)
    const old = `${temporary}.old`
    if (isReplacing && existsSync(dir)) renameSync(dir, old)
    // Another put of the same content may have been first; its directory holds the same bytes.
    if (existsSync(dir)) utimesSync(dir, new Date(), new Date())
    else renameSync(temporary, dir)
    if (existsSync(old)) renameSync(old, temporary)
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
    this.#verifier.markPassed(hash)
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

/** Undefined if it is missing or damaged, which a check of the bundle reports. */
function storedManifest(dir: string): BundleManifest | undefined {
  try {
    const text = unlessDamaged(() => readFileSync(join(dir, 'fnd.json'), 'utf8'))
    return text === undefined ? undefined : parseManifest(text)
  } catch (cause) {
    if (cause instanceof FndError) return undefined
    throw cause
  }
}

async function readManifest(
  dir: string,
  unpacked: UnpackResult,
): Promise<Exclude<BundleManifest, { kind: 'static' | 'image' | 'files' }>> {
  const file = unpacked.files.get('fnd.json')
  if (file === undefined) throw invalid('fnd.json is missing at its root')
  if (file.bytes > manifestBytesMax) throw invalid('fnd.json is too large')
  const manifest = parseManifest(await readFile(join(dir, 'fnd.json'), 'utf8'))
  if (manifest.kind === 'static') throw invalid('a static site must be uploaded file by file')
  if (manifest.kind === 'files') throw invalid('mounted files must be uploaded file by file')
  if (manifest.kind === 'image') throw invalid('an image must be uploaded file by file')
  if (manifest.kind === 'service') return manifest
  const entry = unpacked.files.get(manifest.entry)
  if (entry === undefined) throw invalid(`the entry ${manifest.entry} is missing`)
  if (manifest.kind === 'program' && !entry.isExecutable) {
    throw invalid(`the entry ${manifest.entry} is not executable`)
  }
  return manifest
}
