/** Reads the local files that are sent to a volume, and notices if they change meanwhile. */

import { existsSync, lstatSync, readdirSync } from 'node:fs'
import { CliError } from '../../../base/cli-error.ts'
import { findLogSuffixes, isDatabase } from '../../../base/files/sqlite-file.ts'
import type { TarEntry, TarHeader } from '../../../base/streams/tar.ts'
import { modeOnServer } from '../../../bundler/platform.ts'
import { isExecutableAt } from '../../../bundler/script.ts'
import { entriesOfPath, packEntries } from '../../../volumes/copying/archive.ts'

export class LocalSource {
  /** Why the tar broke off. To the HTTP client, that looks like a lost connection. */
  failure: CliError | undefined
  /** The files that were written to after their reading had begun. Set when the tar ends. */
  changed: readonly string[] = []
  /** The sockets, pipes and devices that the tar lacks, because no snapshot could hold them. */
  readonly leftOut: string[] = []
  readonly #path: string
  readonly #name: string
  readonly #withOwners: boolean
  readonly #sent = new Map<string, TarHeader>()
  #isWholeVolume = false

  /** Sends every entry of a volume's directory `files`, with its owner. No file may change. */
  static ofVolume(files: string): LocalSource {
    const source = new LocalSource(`${files}/`, '', true)
    source.#isWholeVolume = true
    return source
  }

  constructor(path: string, name: string, withOwners = false) {
    this.#withOwners = withOwners
    this.#path = path
    this.#name = name
  }

  async *tar(): AsyncGenerator<Uint8Array> {
    try {
      yield* packEntries(this.#entries())
    } catch (cause) {
      const [changed] = this.#findChanged()
      const { detail, message } = Object(cause)
      this.failure ??=
        changed === undefined
          ? new CliError('failed', `cannot read ${this.#path}: ${detail ?? message}`, { cause })
          : changedError(changed)
      throw this.failure
    }
  }

  async *#entries(): AsyncGenerator<TarEntry> {
    const suffixes = this.#isWholeVolume
      ? readdirSync(this.#path)
      : ['', ...findLogSuffixes(this.#path)]
    for (const suffix of suffixes) {
      const entries = entriesOfPath(
        Buffer.from(this.#path + suffix),
        this.#name + suffix,
        this.#withOwners,
        path => this.leftOut.push(path.toString()),
      )
      for await (const entry of entries) {
        const { header, content } = entry
        const path = this.#path + header.name.slice(this.#name.length)
        if (content) this.#sent.set(path, header)
        const mode = modeOnServer(header.mode ?? 0, () => !content || isExecutableAt(path, 0))
        yield { ...entry, header: { ...header, mode } }
      }
    }
    this.changed = this.#findChanged()
    // Pages from different moments make a corrupt database, which must not replace an intact one.
    const database = this.changed.find(path => this.#isWholeVolume || isPartOfDatabase(path))
    if (database === undefined) return
    this.failure = changedError(database)
    throw this.failure
  }

  #findChanged(): string[] {
    return [...this.#sent].flatMap(([path, { size, mtime }]) => {
      const now = lstatSync(path, { throwIfNoEntry: false })
      const differs = now && (now.size !== size || now.mtime.getTime() !== mtime?.getTime())
      return differs ? path : []
    })
  }
}

function isPartOfDatabase(path: string): boolean {
  const main = path.replace(/-(?:wal|journal)$/, '')
  return existsSync(main) && isDatabase(main)
}

function changedError(path: string): CliError {
  return new CliError('failed', `${path} changed while it was read, so nothing was copied`, {
    hint: 'stop the program that writes to it, and copy again',
  })
}
