/**
 * Decides what becomes of a service's container when it stops. With `keep-container`, it stays at
 * the daemon together with the holder of its network, and the next start of the same definition
 * takes it. Any other is removed, after a database among its files has been saved.
 *
 * A container that has a record is either in use or kept. The sweep of strays spares both, and
 * removes a container and its holder once the record is gone.
 */

import type { LeftFiles, SaveLeftFiles } from '../../service/left-files.ts'
import type { WritableDir } from '../../service/written.ts'
import type { Container } from '../container/container.ts'
import type { ServiceLabel } from '../survivors/label.ts'
import { type ContainerRecord, ContainerRecords } from './container-records.ts'

export interface WantedContainers {
  /** During a rollout, those of both versions. */
  readonly definitions: readonly (string | undefined)[]
  readonly count: number
}

export interface KeepPolicy {
  /** Undefined unless the function keeps containers on this node. */
  wantedOf(fnId: string): WantedContainers | undefined
  /** Resolves to whether `wantedOf` now knows all changes of the cluster. Never rejects. */
  catchUp(): Promise<boolean>
}

export interface KeptContainersDeps {
  readonly dataDir: string
  readonly keepPolicy: KeepPolicy
  readonly saveLeftFiles: SaveLeftFiles
  /** Whether a new volume is about to get the mounted files with this id. */
  readonly isClaimed: (filesId: string) => boolean
  readonly onNotice: (detail: string) => void
}

export class KeptContainers {
  readonly #deps: KeptContainersDeps
  readonly #records: ContainerRecords
  /** Docker's ids of the containers that run, start, stop or are being discarded. */
  readonly #inUse = new Set<string>()
  /** Kept containers whose files a new volume may still be reading, by Docker's id. */
  readonly #held = new Map<string, Container>()

  constructor(deps: KeptContainersDeps) {
    this.#deps = deps
    this.#records = new ContainerRecords(deps.dataDir, deps.onNotice)
  }

  recordOf(id: string): ContainerRecord | undefined {
    return this.#records.get(id)
  }

  /** Whether this container, or one that has joined its network, has a record. */
  has(id: string): boolean {
    return this.#records.list().some(one => one.id === id || one.network === `container:${id}`)
  }

  /** Whether this container, or the one that has joined its network, is kept and not in use. */
  isKept(id: string): boolean {
    return this.#kept().some(one => one.id === id || one.network === `container:${id}`)
  }

  imageIds(): string[] {
    return this.#records.list().map(({ imageId }) => imageId)
  }

  keptFilesOf(fnId: string): LeftFiles[] {
    return this.#kept().flatMap(one => (one.label.fnId === fnId ? filesOf(one) : []))
  }

  /** For a container that has outlived fnd. */
  markInUse(id: string): void {
    this.#inUse.add(id)
  }

  /** Records a container that has been started or adopted. */
  track(record: Omit<ContainerRecord, 'dirs' | 'hasEnded'>): void {
    this.#inUse.add(record.id)
    this.#store({ ...record, dirs: this.recordOf(record.id)?.dirs ?? [], hasEnded: false })
  }

  /** Returns the directories as the first start has found them, so that older files count too. */
  rememberDirs(id: string, dirs: readonly WritableDir[]): readonly WritableDir[] {
    const record = this.recordOf(id)
    if (record === undefined || dirs.length === 0) return dirs
    if (record.dirs.length > 0) return filesOf(record).dirs
    const stored = dirs.map(({ path, label, sinceMs, layers, disposable }) => {
      return { path, label, sinceMs, layers, disposable: disposable?.source }
    })
    this.#store({ ...record, dirs: stored })
    return dirs
  }

  /** Resolves to whether the daemon must keep the container. Never rejects. */
  async onStopped(container: Container): Promise<boolean> {
    const { keepPolicy, isClaimed } = this.#deps
    const { id } = container
    const record = this.recordOf(id)
    const isKept =
      record?.label.process === 'web' &&
      keepPolicy.wantedOf(record.label.fnId) !== undefined &&
      !isClaimed(record.filesId)
    if (isKept) {
      this.#store({ ...record, hasEnded: true })
      if (container.isHeld) this.#held.set(id, container)
    } else if (record !== undefined) {
      const line = await this.discard(record)
      if (line !== undefined)
        void container.streams.deliver('stderr', Buffer.from(`fnd: ${line}\n`))
    }
    // Until then, the holder of its network has not been released.
    void container.removed.then(() => this.#inUse.delete(id))
    return isKept
  }

  /** Takes a kept container that equals the one about to be created. */
  take(label: ServiceLabel, definition: string | undefined): ContainerRecord | undefined {
    if (this.#deps.keepPolicy.wantedOf(label.fnId) === undefined) return undefined
    const record = this.#kept().find(
      one =>
        one.definition === definition &&
        one.label.process === label.process &&
        one.label.options === label.options,
    )
    if (record !== undefined) this.#inUse.add(record.id)
    return record
  }

  /** Undoes `take`. */
  putBack({ id }: ContainerRecord): void {
    this.#inUse.delete(id)
  }

  /** Leaves the container to whoever removes it. Returns a line for its log. Never rejects. */
  async discard(record: ContainerRecord): Promise<string | undefined> {
    this.#inUse.add(record.id)
    const line = await this.#deps.saveLeftFiles(filesOf(record))
    this.#records.delete(record.id)
    this.#inUse.delete(record.id)
    this.#held.delete(record.id)
    return line
  }

  get hasUnwanted(): boolean {
    return this.#unwanted().length > 0
  }

  /** Call it only after the containers that have outlived fnd have been marked. */
  async discardUnwanted(): Promise<void> {
    // After its start, a node may not know of the deploy that has created a container.
    if (!this.hasUnwanted || !(await this.#deps.keepPolicy.catchUp())) return
    for (let [next] = this.#unwanted(); next !== undefined; [next] = this.#unwanted())
      await this.discard(next)
  }

  /** Only a container that will be kept is worth a wait for the disk. */
  #store(record: ContainerRecord): void {
    this.#records.set(record, this.#deps.keepPolicy.wantedOf(record.label.fnId) !== undefined)
  }

  #kept(): ContainerRecord[] {
    return this.#records.list().filter(({ id }) => !this.#inUse.has(id))
  }

  /** Containers in use come first, so a kept one that no start could take is surplus. */
  #unwanted(): ContainerRecord[] {
    const kept = this.#kept()
    const inUse = this.#records.list().filter(({ id }) => this.#inUse.has(id))
    return kept.filter(record => {
      const { id, label, definition } = record
      if (this.#held.get(id)?.isHeld) return false
      const wanted = this.#deps.keepPolicy.wantedOf(label.fnId)
      if (label.process !== 'web' || !wanted?.definitions.includes(definition)) return true
      const equal = [...inUse, ...kept.toReversed()].filter(
        one => one.definition === definition && one.label.process === 'web',
      )
      return equal.indexOf(record) >= wanted.count
    })
  }
}

function filesOf({ label, appName, fnName, dirs }: ContainerRecord): LeftFiles {
  const writable = dirs.map(
    ({ path, label, sinceMs = 0, layers, disposable }): WritableDir => ({
      path,
      label,
      sinceMs,
      ...(layers && { layers }),
      ...(disposable && { disposable: new RegExp(disposable) }),
    }),
  )
  return { fnId: label.fnId, appName, fnName, dirs: writable }
}
