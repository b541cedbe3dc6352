/** The throwaway directories of instances: an overlay on the bundle if possible, or else a copy. */
import { closeSync, mkdirSync, openSync, renameSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { isSystemError } from '../../linux/errors.ts'
import type { VolumeDir } from '../files/volume.ts'
import type { Mounts } from '../process/sandbox.ts'
import { type Copier, Copies, openToAll } from './copies.ts'
import { overlayMounts, sandboxHome, sandboxMounts, scratchDir } from './mounts.ts'
import { linkVolume } from './volume-mounts.ts'
import type { WritableDir } from './written.ts'

export interface WorkspaceRequest {
  readonly image: string
  /** The bundle's directories, top first. */
  readonly layers: readonly string[]
  readonly bytesMax: number
  /** The size of `/dev/shm`. */
  readonly sharedBytesMax: number
  readonly tools: Readonly<Record<string, string>>
  readonly volumes?: readonly VolumeDir[] | undefined
}

/** `root`, `home` and `tmp` are paths as the instance sees them. */
export interface Workspace {
  readonly root: string
  readonly home: string
  readonly tmp: string
  readonly mounts: Mounts | undefined
  readonly isOverlay: boolean
  /** Where fnd finds what the process writes. Called once, when it has started. */
  open(pid: number): readonly WritableDir[]
  /** fnd's path of `tmp`, from `open` until `remove`. */
  tmpOnHost(): string | undefined
  /** The descriptor of a sandbox's tmpfs, for the same time. */
  scratchFd?(): number | undefined
  remove(): void
}

export type WorkspaceKind = 'overlay' | 'copy'

export class Workspaces {
  readonly #dir: string
  readonly #isNamespaced: boolean
  readonly #copies: Copies
  #count = 0

  constructor(dir: string, isNamespaced: boolean, copier: Copier) {
    mkdirSync(dir, { mode: 0o700, recursive: true })
    this.#dir = dir
    this.#isNamespaced = isNamespaced
    this.#copies = new Copies(dir, {
      ...copier,
      async copy(image, target) {
        await copier.copy(image, target)
        if (isNamespaced) await openToAll(target)
      },
    })
  }

  /** Rejects with `FndError` or a system error. */
  async create(request: WorkspaceRequest, kind: WorkspaceKind): Promise<Workspace> {
    this.#count += 1
    const dir = join(this.#dir, String(this.#count))
    const isOverlay = kind === 'overlay'
    if (this.#isNamespaced && isOverlay) return inSandbox(request, undefined, () => undefined)
    const remove = () => this.#copies.remove(dir)
    try {
      for (const name of ['home', 'tmp', ...(isOverlay ? ['app', 'upper', 'work'] : [])]) {
        mkdirSync(join(dir, name), { recursive: true })
      }
      const copy = isOverlay ? undefined : await this.#takeCopy(request.image, join(dir, 'app'))
      return (this.#isNamespaced ? inSandbox : onHost(dir))(request, copy, remove)
    } catch (cause) {
      remove()
      throw cause
    }
  }

  /** Lets the next instance start without waiting for its copy. */
  prepareCopy(image: string): void {
    this.#copies.prepare(image)
  }

  close(): Promise<void> {
    return this.#copies.close()
  }

  async #takeCopy(image: string, path: string): Promise<WritableDir> {
    renameSync(await this.#copies.take(image), path)
    const sinceMs = statSync(path).ctimeMs
    // File times advance in ticks of up to 10 ms, and the instance's must be later.
    await Bun.sleep(10)
    return { path, label: '', sinceMs, seenAt: '.' }
  }
}

function inSandbox(
  request: WorkspaceRequest,
  copy: WritableDir | undefined,
  remove: () => void,
): Workspace {
  let fd: number | undefined
  const project = copy === undefined ? { layers: request.layers } : { copy: copy.path }
  return {
    root: '/fn',
    home: sandboxHome,
    tmp: '/tmp',
    isOverlay: copy === undefined,
    mounts: sandboxMounts({ ...request, project }),
    open(pid) {
      try {
        fd = openSync(`/proc/${pid}/root${scratchDir}`, 'r')
      } catch (cause) {
        if (!isSystemError(cause)) throw cause
        // The process has exited already.
        return []
      }
      const at = (name: string, label: string) => ({
        path: `/proc/self/fd/${fd}/${name}`,
        label,
        isLimited: true,
      })
      return [
        copy ?? { ...at('upper', ''), seenAt: '.', overlay: `/proc/${pid}/root/fn` },
        { ...at('home', '~/'), seenAt: sandboxHome },
        { ...at('var', '/var/'), seenAt: '/var' },
        { ...at('tmp', '/tmp/'), seenAt: '/tmp', isUnwatched: true },
        { ...at('run', '/run/'), seenAt: '/run', isUnwatched: true },
      ]
    },
    tmpOnHost: () => (fd === undefined ? undefined : `/proc/self/fd/${fd}/tmp`),
    scratchFd: () => fd,
    remove() {
      if (fd !== undefined) closeSync(fd)
      fd = undefined
      remove()
    },
  }
}

/** Only absolute paths need a namespace. */
function addToCopy(dir: string, volumes: readonly VolumeDir[]): Mounts | undefined {
  const absolute = volumes.filter(({ path }) => path.startsWith('/'))
  for (const one of volumes) if (!absolute.includes(one)) linkVolume(join(dir, 'app'), one)
  return absolute.length === 0 ? undefined : overlayMounts([], dir, absolute)
}

function onHost(dir: string): typeof inSandbox {
  const at = (name: string, label: string) => ({ path: join(dir, name), label })
  return ({ layers, volumes = [] }, copy, remove) => ({
    root: join(dir, 'app'),
    home: join(dir, 'home'),
    tmp: join(dir, 'tmp'),
    isOverlay: copy === undefined,
    mounts: copy === undefined ? overlayMounts(layers, dir, volumes) : addToCopy(dir, volumes),
    open: pid => [
      copy ?? {
        ...at('upper', ''),
        seenAt: '.',
        overlay: `/proc/${pid}/root${resolve(dir, 'app')}`,
      },
      at('home', '~/'),
      at('tmp', '/tmp/'),
    ],
    tmpOnHost: () => join(dir, 'tmp'),
    remove,
  })
}
