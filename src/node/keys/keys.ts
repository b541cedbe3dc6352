/**
 * This node's admin token and secrets key. Until a rotation they come from their files. After it
 * they come from the state, and the files are copies for local commands, backups and recovery.
 */
import { AdminTokens } from '../../api/access/admin-tokens.ts'
import { ensureAdminToken, saveAdminToken, tokenFile } from '../../api/auth.ts'
import type { Logger } from '../../base/log.ts'
import type { Warning } from '../../cluster/members/control.ts'
import { isSystemError } from '../../exec/process/libc.ts'
import type { Store } from '../../store/replica.ts'
import { SecretBox, secretsKeyFile } from '../../store/secrets.ts'
import { KeyWrapper } from './wrapper.ts'

export interface NodeKeysDeps {
  readonly dataDir: string
  readonly store: Pick<Store, 'state' | 'onTable'>
  readonly caKey: string
  readonly log: Logger
  /** The node has just joined, so its `admin.token` is newer than the entries that it replays. */
  readonly isJoining: boolean
}

const retryMs = 5000

export class NodeKeys implements Disposable {
  readonly secrets: SecretBox
  readonly wrapper: KeyWrapper
  readonly #deps: NodeKeysDeps
  /** File name → why it could not be written. */
  readonly #unsaved = new Map<string, string>()
  #adminTokens: AdminTokens | undefined
  #isJoining: boolean
  #isClosed = false
  #timer: Timer | undefined

  constructor(deps: NodeKeysDeps) {
    this.#deps = deps
    this.#isJoining = deps.isJoining
    this.wrapper = new KeyWrapper(deps.caKey)
    // The rows of a snapshot can be read before its listeners are called.
    this.secrets = new SecretBox(deps.dataDir, () => this.#loadSecretsKey())
    deps.store.onTable('secrets_key', () => this.#loadSecretsKey())
    deps.store.onTable('admin_token', () => this.#loadAdminToken())
    this.#load()
  }

  /** Creates `admin.token` on first use. Throws `StartError` if that file is unusable. */
  get adminTokens(): AdminTokens {
    if (this.#adminTokens === undefined) {
      const text = ensureAdminToken(this.#deps.dataDir)
      this.#adminTokens = new AdminTokens({ text, id: this.wrapper.idOf(text) })
    }
    return this.#adminTokens
  }

  /** Call it when this node knows every acknowledged change. */
  caughtUp(): void {
    if (!this.#isJoining) return
    this.#isJoining = false
    this.#loadAdminToken()
  }

  warnings(): Warning[] {
    return Array.from(this.#unsaved, ([file, reason]) => ({
      code: 'key-file-outdated',
      message: `${file} cannot be rewritten after a rotation: ${reason}`,
      hint: 'free disk space, or make the file replaceable; fnd keeps trying',
    }))
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
    this.#adminTokens?.[Symbol.dispose]()
  }

  #load(): void {
    this.#loadSecretsKey()
    this.#loadAdminToken()
  }

  #loadSecretsKey(): void {
    if (this.#isClosed) return
    const ring = this.wrapper.unwrapRing(this.#deps.store.state.secretsKey())
    if (ring !== undefined) this.#save(secretsKeyFile, () => this.secrets.adopt(ring))
  }

  #loadAdminToken(): void {
    if (this.#isClosed || this.#isJoining) return
    const { dataDir, store, log } = this.#deps
    const rotated = this.wrapper.unwrapAdminToken(store.state.adminToken())
    if (rotated === undefined) return
    this.#adminTokens ??= new AdminTokens(rotated.current)
    this.#adminTokens.replace(rotated.current, rotated.previous)
    this.#save(tokenFile, () => {
      const isChanged = saveAdminToken(dataDir, rotated.current.text)
      if (isChanged) log.info(`wrote the cluster's rotated admin token to ${tokenFile}`)
    })
  }

  #save(file: string, write: () => void): void {
    try {
      write()
      this.#unsaved.delete(file)
    } catch (err) {
      if (!isSystemError(err)) throw err
      if (!this.#unsaved.has(file)) this.#deps.log.error({ err }, `failed to rewrite ${file}`)
      this.#unsaved.set(file, err.message)
      clearTimeout(this.#timer)
      this.#timer = setTimeout(() => this.#load(), retryMs).unref()
    }
  }
}
