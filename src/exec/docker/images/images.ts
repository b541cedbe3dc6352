/**
 * Ensures that an image is in the daemon, and that the app may use it, before a container starts.
 *
 * Every start resolves the image's name in the daemon (about 2 ms), because `docker build` moves
 * tags without notice; calls to running instances do not. The container is then created from the
 * image's id, so that the image that was checked is the one that runs.
 */

import { constants, createReadStream } from 'node:fs'
import { access } from 'node:fs/promises'
import { FndError, ignoreOperational } from '../../../base/errors.ts'
import { every } from '../../../base/faults.ts'
import type { Logger } from '../../../base/log.ts'
import { backgroundClock, type Clock } from '../../../base/time/clock.ts'
import type { DockerConfig } from '../../../config/docker.ts'
import { isSystemError } from '../../../linux/errors.ts'
import type { ImageStats } from '../../../metrics/sources.ts'
import {
  fullName,
  parseReference,
  type Reference,
  repositoryOf,
} from '../../../model/images/reference.ts'
import { ownImageDomain } from '../../../model/images/stored-image.ts'
import { uncoveredVolumes } from '../../../model/images/volumes.ts'
import type { SavedImage } from '../../../store/bundles/images/saved.ts'
import type { ImageStatus } from '../../../wire/functions.ts'
import type { FnSpec } from '../../driver.ts'
import type { Engine } from '../daemon/engine.ts'
import { type AppCredentials, type PullAuth, RegistryAuth } from './credentials.ts'
import { ImageGc, isDaemonDiskLow } from './gc.ts'
import { type FoundImage, findImage, imageIds, isMissingInRegistry, isPodman } from './inspect.ts'
import { loadArchive } from './load.ts'
import { ownerOf } from './owner.ts'
import { decide, foreignImageError, pullPolicyError } from './policy.ts'
import { progressText } from './pull-progress.ts'
import { type PullStatus, Pulls } from './pulls.ts'
import { ImageRecords, type PendingPull } from './records.ts'
import { type ImageFiles, StoredImages } from './stored.ts'

export type ImageInfo = Omit<FoundImage, 'bytes' | 'labels' | 'tags' | 'digests' | 'hasDigest'>

/** The fields of a spec that select the image. */
export type ImageSpec = Pick<
  FnSpec,
  'appId' | 'fnId' | 'image' | 'pull' | 'digest' | 'layers' | 'volume' | 'isService' | 'service'
> & {
  /** Absent only if a caller with rights to all apps prepares an image for a new one. */
  readonly appName?: string | undefined
}

export interface ImagesOptions {
  readonly engine: Engine
  readonly config: DockerConfig
  readonly files: ImageFiles
  readonly dataDir: string
  readonly log: Logger
  readonly clock: Clock
  /** Throws `FndError` when the app's credentials cannot be read. */
  readonly credentials: (appId: string) => AppCredentials
  /** An image is kept this long after its last use, since a container may be about to start. */
  readonly removalGraceMs?: number
}

interface PullState {
  /** The ids of all images in the daemon before the pull. */
  readonly idsBefore: ReadonlySet<string>
  isPulled: boolean
  isOver: boolean
}

interface ImageTarget {
  readonly reference: Reference
  /** The name to pull. */
  readonly name: string
  readonly pin: string | undefined
}

/** With `always`, starts within this time share one pull: many of them are one burst of calls. */
export const alwaysFreshMs = 10_000
const removalGraceMsDefault = 60_000
const collectEveryMs = 600_000

export class Images {
  readonly stored: StoredImages
  readonly #options: ImagesOptions
  readonly #records: ImageRecords
  readonly #auth: RegistryAuth
  readonly #pulls: Pulls
  readonly #gc: ImageGc
  readonly #collecting: Disposable
  /** Name and credential → when it was pulled last, for `always`. */
  readonly #pulledMs = new Map<string, number>()
  /** Pulls that are running, or whose result could not be inspected yet. */
  readonly #pullStates = new Map<PendingPull, PullState>()
  #opening: Promise<void> | undefined
  #isLoaded = false
  /** Ids of images that instances run. The daemon refuses to remove those as well. */
  inUse: () => Iterable<string> = () => []

  constructor(options: ImagesOptions) {
    const { engine, config, clock, log } = options
    this.#options = options
    this.#records = new ImageRecords(options.dataDir)
    this.stored = new StoredImages({ ...options, timeoutMs: config.pullTimeoutMs })
    this.#auth = new RegistryAuth(options)
    this.#pulls = new Pulls({
      engine,
      timeoutMs: config.pullTimeoutMs,
      nowMs: () => clock.nowMs(),
    })
    this.#gc = new ImageGc({
      engine,
      records: this.#records,
      log,
      bytesMax: config.imageBytesMax,
      isDiskLow: () => isDaemonDiskLow(engine, config),
      kept: config.imagesKept,
      graceMs: options.removalGraceMs ?? removalGraceMsDefault,
      nowMs: () => clock.nowMs(),
      inUse: () => this.inUse(),
    })
    this.#collecting = every(backgroundClock, 'removing unused images', collectEveryMs, () =>
      this.#gc.collect().then(() => this.stored.collect()),
    )
  }

  /**
   * Resolves once the image is in the daemon and may run. Rejects with `FndError`, or with the
   * reason of `signal` if that fires first; the pull then continues for the next caller.
   */
  async ensure(spec: ImageSpec, signal?: AbortSignal): Promise<ImageInfo> {
    const found = unlessAborted(this.#ensure(spec), signal).catch(cause => {
      // A failure to write the records or to run a helper fails only this start.
      if (!isSystemError(cause)) throw cause
      throw new FndError('pull-failed', { detail: `'${spec.image}': ${cause.message}`, cause })
    })
    const info = await found
    const volumes = uncoveredVolumes(info, spec.volume?.paths)
    if (volumes.length > 0 && !spec.isService && !this.#options.config.areVolumesAllowed) {
      throw new FndError('image-has-volume', { detail: `${spec.image} has ${volumes.join(', ')}` })
    }
    this.#records.touch(info.id, this.#options.clock.nowMs())
    if (!spec.isService) return info
    // The owner of a new volume and the check for root must follow these settings too.
    const { user = info.user, stopSignal = info.stopSignal } = spec.service ?? {}
    return { ...info, user, stopSignal }
  }

  /**
   * Resolves a name for a deploy: returns the newest image, pulled if a registry has it, and the
   * digest (for a local image, the id) that pins it. `clientDigest` is that of the client's image
   * of this name, which a pull must not replace unless the registry has it too.
   */
  async prepare(
    spec: ImageSpec,
    isPullGiven: boolean,
    clientDigest?: string,
  ): Promise<ImageInfo & { pin: string; isLocal: boolean }> {
    const { name, pin } = targetOf(spec)
    if (clientDigest !== undefined && (await this.#isUnpushed(spec, clientDigest)))
      throw new FndError('image-not-pushed', { detail: spec.image })
    const local = isPullGiven ? undefined : await this.#find({ name, pin })
    // An image from `docker build` or `docker load` has nothing to pull.
    const isLocal = local !== undefined && (await this.#isBuiltLocally(spec, local))
    const pull = isPullGiven ? spec.pull : isLocal ? 'missing' : 'always'
    try {
      const info = await this.ensure({ ...spec, pull })
      // With `never`, other nodes do not pull the image even if a registry has it.
      const isUnpulled = isLocal || info.digest === undefined || pull === 'never'
      return { ...info, pin: info.digest ?? info.id, isLocal: isUnpulled }
    } catch (cause) {
      if (local === undefined || !(await this.#mayBeBuiltLocally(local, cause))) throw cause
      const info = await this.ensure({ ...spec, pull: 'missing' })
      return { ...info, pin: info.id, isLocal: true }
    }
  }

  /** Reads an image that the app may use out of the daemon. See `StoredImages.save`. */
  async save<T>(
    spec: ImageSpec,
    bytesMax: number,
    use: (saved: SavedImage) => Promise<T>,
  ): Promise<T> {
    return this.stored.save(await this.#ensure(spec), bytesMax, use)
  }

  /** In containerd's store, every image has its id as its digest, so only the registry can tell. */
  async #isBuiltLocally(spec: ImageSpec, image: FoundImage): Promise<boolean> {
    const { id, digest } = image
    if (digest === undefined) return true
    if (id !== digest || this.#records.all.has(id) || this.#isForeign(image, spec)) return false
    return this.#isUnpushed(spec, digest)
  }

  async #isUnpushed(spec: ImageSpec, digest: string): Promise<boolean> {
    const { engine, config } = this.#options
    const { reference, pin } = targetOf(spec)
    if (pin !== undefined || reference.domain === ownImageDomain) return false
    const auth = await this.#auth.authOf(spec.appId, reference.domain)
    const name = `${repositoryOf(reference)}@${digest}`
    return isMissingInRegistry(engine, name, auth.config, config.pullTimeoutMs)
  }

  /**
   * podman and containerd's image store give a digest to locally built images too, so a failed
   * pull may be the only sign of one. An image that fnd pulled never counts: it may be out of date.
   */
  async #mayBeBuiltLocally({ id, digest }: FoundImage, cause: unknown): Promise<boolean> {
    const refusals = ['image-not-found', 'image-denied', 'pull-failed']
    if (!(cause instanceof FndError && refusals.includes(cause.code))) return false
    return !this.#records.all.has(id) && (id === digest || (await isPodman(this.#options.engine)))
  }

  /** The progress of the pull that the function waits for; undefined if there is none. */
  progressOf(spec: Pick<FnSpec, 'image' | 'layers'>): string | undefined {
    if (spec.layers && this.stored.isLoading(spec.layers)) return "from the cluster's files"
    const pull = this.pulls.find(one => one.image === spec.image)
    return pull === undefined ? undefined : progressText(pull)
  }

  /** Pulls under way. */
  get pulls(): readonly PullStatus[] {
    return this.#pulls.running
  }

  /** Totals for the images that fnd pulled. */
  get stats(): ImageStats {
    return {
      images: this.#records.all.size,
      bytes: this.#records.bytes,
      removed: this.#gc.removed,
      pulls: this.#pulls.total,
      pullFailures: this.#pulls.failed,
    }
  }

  /** Undefined if `spec.image` is not a Docker reference. Never rejects if the daemon is down. */
  async describe(spec: ImageSpec): Promise<ImageStatus | undefined> {
    const reference = parseReference(spec.image)
    if (reference === undefined) return undefined
    const pinned = reference.digest ?? spec.digest ?? null
    const { tag } = reference
    const name = tag === undefined ? undefined : fullName({ ...reference, digest: undefined })
    const named = name === undefined ? undefined : await this.#findIfReachable(name)
    const found = named && this.#isForeign(named, spec) ? undefined : named
    // containerd's store does not name an image by its configuration, as a stored one is pinned.
    const isUnknown = spec.layers !== undefined && found?.id === found?.digest
    const isSame = isUnknown || pinned === null || found === undefined || found.hasDigest(pinned)
    const resolved = found === undefined ? null : (found.digest ?? found.id)
    return { pinned, tag: resolved, has_moved: !isSame }
  }

  async close(): Promise<void> {
    this.#collecting[Symbol.dispose]()
    await this.#pulls.close()
    await this.stored.close()
    await this.#gc.close()
    this.#records.close()
  }

  async #ensure(spec: ImageSpec): Promise<FoundImage> {
    if (spec.layers !== undefined) return this.stored.ensure(spec.layers, spec.image)
    const target = targetOf(spec)
    await this.#open()
    for (const [pending, state] of this.#pullStates)
      if (state.isOver) await this.#settle(pending, state)
    const { name, pin, reference } = target
    const found = await this.#find(target)
    const isForeign = found !== undefined && this.#isForeign(found, spec)
    // With `always`, the registry's image of that name is meant, and replaces the tag.
    if (reference.domain === ownImageDomain || (isForeign && (spec.pull !== 'always' || pin)))
      throw foreignImageError(spec.image)
    const grant = this.#auth.grantOf(spec.appId, reference.domain)
    const freshFromMs = this.#options.clock.monotonicMs() - alwaysFreshMs
    const decision = decide({
      policy: spec.pull,
      isPresent: found !== undefined && !isForeign,
      isAllowed: found === undefined || this.#isAllowed(found.id, grant),
      isImmutable: pin !== undefined,
      isFresh: (this.#pulledMs.get(keyOf(name, grant)) ?? Number.NEGATIVE_INFINITY) > freshFromMs,
    })
    if (decision !== 'use' && decision !== 'pull') throw pullPolicyError(decision, spec.image)
    if (decision === 'use' && found !== undefined) return found
    const auth = await this.#auth.authOf(spec.appId, reference.domain)
    await this.#pull(target, spec, auth)
    const pulled = await this.#find(target)
    // A registry can name an image that the daemon has, without having its content.
    if (pulled !== undefined && this.#isForeign(pulled, spec)) throw foreignImageError(spec.image)
    if (pulled !== undefined && this.#isAllowed(pulled.id, auth.grant)) return pulled
    // The image was retagged or removed between the pull and the lookup.
    const detail = `'${spec.image}': it is not in the daemon after its pull; try again`
    throw new FndError('pull-failed', { detail })
  }

  async #pull({ name, pin }: ImageTarget, spec: ImageSpec, auth: PullAuth): Promise<void> {
    const key = keyOf(name, auth.grant)
    const request = { name, displayName: spec.image, auth: auth.config }
    try {
      await this.#pulls.join(key, request, pull =>
        this.#pullAndRecord(name, auth.grant ?? null, pull),
      )
    } catch (cause) {
      if (pin === undefined || !(cause instanceof FndError)) throw cause
      if (!/^(image|pull|pulls)-/.test(cause.code) || cause.code === 'pull-timeout') throw cause
      const note = `; it is pinned to ${pin}, which the daemon does not have`
      throw new FndError(cause.code, { detail: `${cause.detail}${note}: deploy it again`, cause })
    }
    const nowMs = this.#options.clock.monotonicMs()
    for (const [one, pulledMs] of this.#pulledMs) {
      if (pulledMs < nowMs - alwaysFreshMs) this.#pulledMs.delete(one)
    }
    this.#pulledMs.set(key, nowMs)
  }

  /** Runs a pull and records its result. */
  async #pullAndRecord(
    name: string,
    grant: string | null,
    pull: () => Promise<void>,
  ): Promise<void> {
    const { engine } = this.#options
    const before = await findImage(engine, name)
    const idsBefore = await imageIds(engine)
    const pending: PendingPull = { name, grant, before: before?.id ?? null }
    this.#records.begin(pending)
    const state: PullState = { idsBefore, isPulled: false, isOver: false }
    this.#pullStates.set(pending, state)
    try {
      await pull()
      state.isPulled = true
    } finally {
      state.isOver = true
      await this.#trySettle(pending, state)
    }
    void this.#gc.collect()
  }

  /** A stored image is reached only through its bundle, and a built one only by its app. */
  #isForeign(image: FoundImage, { appName }: ImageSpec): boolean {
    if (image.isStored) return true
    // An image that fnd pulled was built elsewhere, and its registry decides who may use it.
    if (appName === undefined || this.#records.all.has(image.id)) return false
    return (ownerOf(image) ?? appName) !== appName
  }

  #isAllowed(id: string, grant: string | undefined): boolean {
    if (!this.#records.isAllowed(id, grant)) return false
    if (this.#records.all.has(id)) return true
    // A pull with another app's credentials may have just added the image, and not be recorded yet.
    const mayHaveAdded = ([pull, { idsBefore }]: [PendingPull, PullState]) =>
      pull.grant !== null && pull.grant !== grant && !idsBefore.has(id)
    return ![...this.#pullStates].some(mayHaveAdded)
  }

  async #trySettle(pending: PendingPull, state: PullState): Promise<void> {
    // Nothing starts while the daemon is down, and the next start retries this first.
    await this.#settle(pending, state).catch(ignoreOperational)
  }

  /** Records the result of a pull. Even a failed pull may have added its image. */
  async #settle(pending: PendingPull, { idsBefore, isPulled }: PullState): Promise<void> {
    const { name, grant, before } = pending
    const found = await findImage(this.#options.engine, name)
    const isKnown = found !== undefined && this.#records.all.has(found.id)
    // An unrecorded image that was present before the pull belongs to the operator.
    const isNew = found !== undefined && found.id !== before && !idsBefore.has(found.id)
    const isOurs = isKnown ? isPulled : isNew
    const nowMs = this.#options.clock.nowMs()
    const pulled = found !== undefined && isOurs ? { ...found, name, grant, nowMs } : undefined
    this.#records.end(pending, pulled)
    this.#pullStates.delete(pending)
  }

  /** Runs once: settles the pulls of an earlier process, and loads the operator's archive. */
  async #open(): Promise<void> {
    this.#opening ??= this.#openOnce().catch(cause => {
      this.#opening = undefined
      throw cause
    })
    return this.#opening
  }

  async #openOnce(): Promise<void> {
    for (const pending of this.#records.pending) {
      await this.#settle(pending, { idsBefore: new Set(), isPulled: false, isOver: true })
    }
    const { loadFile } = this.#options.config
    if (loadFile === '' || this.#isLoaded) return
    const { engine, log, config } = this.#options
    try {
      // dockerode crashes on a file that cannot be opened.
      await access(loadFile, constants.R_OK)
      await loadArchive(engine, createReadStream(loadFile), config.pullTimeoutMs)
      log.info({ loadFile }, 'loaded the image archive')
    } catch (cause) {
      if (cause instanceof FndError && cause.code === 'docker-unavailable') throw cause
      log.error({ err: cause, loadFile }, 'cannot load the image archive')
    }
    this.#isLoaded = true
  }

  async #find({ name, pin }: Pick<ImageTarget, 'name' | 'pin'>): Promise<FoundImage | undefined> {
    const { engine } = this.#options
    const named = await findImage(engine, name)
    // A local-only image is pinned by its id instead of a digest.
    return named ?? (pin === undefined ? undefined : await findImage(engine, pin))
  }

  async #findIfReachable(name: string): Promise<FoundImage | undefined> {
    return await this.#find({ name, pin: undefined }).catch(ignoreOperational)
  }
}

function targetOf(spec: ImageSpec): ImageTarget {
  const given = parseReference(spec.image)
  if (given === undefined) {
    throw new FndError('image-invalid', { detail: `'${spec.image}': invalid reference format` })
  }
  const pin = given.digest ?? spec.digest
  const reference = pin === undefined ? given : { ...given, digest: pin }
  return { reference, name: fullName(reference), pin }
}

function keyOf(name: string, grant: string | undefined): string {
  return `${name}\n${grant ?? ''}`
}

async function unlessAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return work
  const aborted = Promise.withResolvers<never>()
  const onAbort = () => aborted.reject(signal.reason)
  if (signal.aborted) onAbort()
  signal.addEventListener('abort', onAbort)
  try {
    return await Promise.race([work, aborted.promise])
  } finally {
    signal.removeEventListener('abort', onAbort)
    // After an abort nothing awaits the result.
    work.catch(() => undefined)
  }
}
