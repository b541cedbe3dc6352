/**
 * Erases the cluster's keys from a node that has been removed. Every other key on its disk is
 * encrypted with one of these. The rest of the directory stays, because it may have the only copy
 * of a volume's latest writes.
 */
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fsyncDirSync } from '../../base/files/fsync.ts'
import type { Logger } from '../../base/log.ts'
import { clusterDir, privateKeyNames } from '../../cluster/join/ca.ts'
import { isMarkedRemoved, markRemoved } from '../../cluster/recovery/markers.ts'
import { tokenFile } from '../../keys/token-file.ts'
import { isSystemError } from '../../linux/errors.ts'
import { secretsKeyFile } from '../../store/secrets.ts'

export class Removal implements Disposable {
  readonly #dataDir: string
  readonly #log: Logger
  #isConfirmed: boolean

  constructor(dataDir: string, log: Logger) {
    this.#dataDir = dataDir
    this.#log = log
    this.#isConfirmed = isMarkedRemoved(dataDir)
  }

  get isConfirmed(): boolean {
    return this.#isConfirmed
  }

  /** Call it only when the cluster has said so. A node that is merely cut off may be its last. */
  confirm(): void {
    if (this.#isConfirmed) return
    this.#isConfirmed = true
    // The marker comes first, so that the next start finishes what a crash has interrupted.
    this.#attempt('mark the data directory as removed', () => markRemoved(this.#dataDir))
    this.#eraseKeys()
  }

  /** Erases the keys once more, because a node that is stopping may still have saved one. */
  [Symbol.dispose](): void {
    if (this.#isConfirmed) this.#eraseKeys()
  }

  #eraseKeys(): void {
    this.#eraseIn(this.#dataDir, [tokenFile, secretsKeyFile])
    this.#eraseIn(clusterDir(this.#dataDir), privateKeyNames)
  }

  /** A suffix marks a copy, such as a replaced key or an unfinished write. */
  #eraseIn(dir: string, names: readonly string[]): void {
    const isKey = (file: string) => names.some(name => `${file}.`.startsWith(`${name}.`))
    this.#attempt(`erase the keys in ${dir}`, () => {
      for (const path of readdirSync(dir).flatMap(file => (isKey(file) ? join(dir, file) : []))) {
        this.#attempt(`erase ${path}; delete it yourself`, () => {
          rmSync(path)
          this.#log.info(`erased ${path}, because this node is no longer a member`)
        })
      }
      fsyncDirSync(dir)
    })
  }

  #attempt(what: string, run: () => void): void {
    try {
      run()
    } catch (err) {
      if (!isSystemError(err)) throw err
      this.#log.error({ err }, `failed to ${what}`)
    }
  }
}
