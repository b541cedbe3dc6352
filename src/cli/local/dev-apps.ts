/**
 * The apps that `fnd dev` has created, with the names of the secrets that it took from env files.
 * A later run undoes these, and leaves alone what the user has added with other commands.
 */

import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { replaceFile } from '../../base/files/fsync.ts'

export class DevApps {
  readonly #path: string
  readonly #secrets: Map<string, readonly string[]>

  constructor(dataDir: string) {
    this.#path = join(dataDir, 'dev-apps.json')
    this.#secrets = new Map(
      existsSync(this.#path) ? JSON.parse(readFileSync(this.#path, 'utf8')) : [],
    )
  }

  get names(): string[] {
    return [...this.#secrets.keys()]
  }

  secretsOf(app: string): readonly string[] {
    return this.#secrets.get(app) ?? []
  }

  set(app: string, secrets: readonly string[]): void {
    this.#secrets.set(app, secrets)
    this.#save()
  }

  delete(app: string): void {
    this.#secrets.delete(app)
    this.#save()
  }

  #save(): void {
    replaceFile(this.#path, JSON.stringify([...this.#secrets]), { mode: 0o666, sync: 'content' })
  }
}
