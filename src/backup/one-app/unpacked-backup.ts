/**
 * A backup in a temporary directory, from which one app is read. The ordinary restore unpacks it,
 * and so verifies it and migrates an older format. No server ever runs on it.
 */

import { existsSync, mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { packsDirName } from '../../cluster/files/packs.ts'
import { tcpOnlySince, withStatedTcpOnly } from '../../model/services/visitors.ts'
import type { StoredSnapshot } from '../../model/volumes/volume.ts'
import { Bundles } from '../../store/bundles/bundles.ts'
import { LmdbRedis } from '../../store/redis/lmdb.ts'
import { SecretBox } from '../../store/secrets.ts'
import {
  type BackupFile,
  type BackupHead,
  type ImportedBackup,
  type OpenedBackup,
  writeParts,
} from '../../store/snapshot/backup.ts'
import { restoreBackup } from '../../store/snapshot/restore.ts'
import { pathOfSection } from '../../store/snapshot/sections.ts'
import { ownCommandVersion } from '../../store/state/codec.ts'
import { StateDb } from '../../store/state/db.ts'
import type { KeptKeys } from '../../store/state/kinds/redis.ts'
import { raiseClusterVersion } from '../../store/state/migrate.ts'
import { packEntries } from '../../volumes/copying/archive.ts'
import { type ExcerptReader, entriesOfExcerpt } from '../../volumes/copying/reading.ts'
import { indexExcerpt, readExcerpt, readExcerptPart } from '../../volumes/disk/excerpt.ts'
import { findLosses, type Loss } from '../losses.ts'
import { readSavedApp, type SavedApp } from './saved-app.ts'
import { openSavedKeys, type SavedKeys } from './saved-keys.ts'

export class UnpackedBackup implements AsyncDisposable {
  readonly head: BackupHead
  readonly bundles: Bundles
  readonly #opened: OpenedBackup
  readonly #imported: ImportedBackup
  readonly #dir: string
  #redis: LmdbRedis | undefined

  private constructor(opened: OpenedBackup, dir: string, imported: ImportedBackup) {
    this.#opened = opened
    this.#dir = dir
    this.#imported = imported
    this.head = imported.head
    this.bundles = new Bundles(join(dir, 'bundles'))
  }

  /** `dir` is empty and private, and the caller removes it. Rejects with `FndError`. */
  static async open(opened: OpenedBackup, dir: string): Promise<UnpackedBackup> {
    const identity = { clusterId: crypto.randomUUID(), uuid: crypto.randomUUID() }
    const isNeeded = ({ path }: BackupFile) =>
      !/^(?:packs|bodies)\//.test(path) && path !== pathOfSection('queue')
    const source = opened.readFiles?.(isNeeded) ?? opened.read()
    return new UnpackedBackup(opened, dir, await restoreBackup(source, dir, identity))
  }

  /** From a bucket, only these volumes are downloaded, so the others may be large or damaged. */
  async fetchVolumes(volumes: SavedApp['volumes']): Promise<void> {
    const hashes = new Set(volumes.flatMap(({ snapshot }) => Object.keys(snapshot?.packs ?? {})))
    const packs = this.#opened.readFiles?.(
      ({ path, sha256 }) => path === `packs/${sha256}` && hashes.has(sha256),
    )
    if (packs !== undefined) await writeParts(packs, this.#dir)
  }

  /** Migrates the app to the command version of the cluster that will store it. */
  readApp(name: string, clusterVersion = ownCommandVersion): SavedApp {
    using db = new StateDb(join(this.#dir, 'store', 'state.db'))
    db.amend(tx => raiseClusterVersion(tx, Math.min(clusterVersion, ownCommandVersion)))
    const saved = readSavedApp(db.rows, new SecretBox(this.#dir), name)
    if (db.clusterVersion < tcpOnlySince) return saved
    return { ...saved, fns: saved.fns.map(one => ({ ...one, fn: withStatedTcpOnly(one.fn) })) }
  }

  /** Undefined if no app has ever had a key. */
  keysOf(app: KeptKeys): SavedKeys | undefined {
    const path = join(this.#dir, 'store', 'redis.mdb')
    if (!existsSync(path)) return undefined
    this.#redis ??= new LmdbRedis(path, true)
    return openSavedKeys(this.#redis, app)
  }

  /** A volume that has not been fetched counts as lost. */
  losses(): Loss[] {
    return findLosses(this.#dir, this.#imported)
  }

  /** A tar of all paths of a volume. */
  tarOf({ root }: StoredSnapshot): AsyncIterable<Uint8Array> {
    const dir = mkdtempSync(join(this.#dir, 'index-'))
    const source = { dir, packsDir: join(this.#dir, packsDirName), root }
    indexExcerpt(source, '', [])
    const reader: ExcerptReader = {
      entriesAfter: async path => readExcerpt(source, path),
      part: async (path, number) => readExcerptPart(source, path, number),
    }
    const nameOf = (path: string) => Buffer.from(path.slice(1), 'latin1')
    return packEntries(entriesOfExcerpt(reader, nameOf, { isExact: true }))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#redis?.close()
    await this.bundles[Symbol.asyncDispose]()
  }
}
