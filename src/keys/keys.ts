/**
 * This node's admin token and secrets key. Until a rotation they come from their files. After it
 * they come from the state, and the files are copies for local commands, backups and recovery.
 */

import { join } from 'node:path'
import { FndError } from '../base/errors.ts'
import { replaceFile } from '../base/files/fsync.ts'
import type { Logger } from '../base/log.ts'
import { isSystemError } from '../linux/errors.ts'
import type { Warning } from '../model/warnings/health.ts'
import { formatRing, parseRing } from '../store/key-ring.ts'
import type { Store } from '../store/replica.ts'
import { SecretBox, secretsKeyFile } from '../store/secrets.ts'
import { AdminTokens } from './admin-tokens.ts'
import type { KeyFile } from './comparison.ts'
import { countReadableSample } from './reseal.ts'
import {
  ensureAdminToken,
  findAdminToken,
  isUsableToken,
  saveAdminToken,
  tokenFile,
} from './token-file.ts'
import { KeyWrapper } from './wrapper.ts'

export interface NodeKeysDeps {
  readonly dataDir: string
  readonly store: Pick<Store, 'state' | 'onTable' | 'identity'>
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
  /** The files that could not be written, by name. */
  readonly #unsaved = new Map<string, { readonly reason: string; readonly write: () => void }>()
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
    this.#loadSecretsKey()
    this.#loadAdminToken()
    this.secrets.isInDoubt = this.isMember && !this.secrets.ring && !this.secrets.readRing()
  }

  /** Whether the cluster has other members, with which this node must share its keys. */
  get isMember(): boolean {
    const { state, identity } = this.#deps.store
    return state.nodes().some(({ id }) => id !== identity.nodeId)
  }

  get files(): readonly KeyFile[] {
    return [this.#adminTokenFile(), this.#secretsKeyFile()]
  }

  /** Creates `admin.token` on first use. Throws `StartError` if that file is unusable. */
  get adminTokens(): AdminTokens {
    if (this.#adminTokens === undefined) {
      const { dataDir } = this.#deps
      // A member that is still starting may yet fetch it.
      if (this.isMember && findAdminToken(dataDir) === undefined) throw new FndError('no-leader')
      const text = ensureAdminToken(dataDir)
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
    return Array.from(this.#unsaved, ([file, { reason }]) => ({
      code: 'key-file-outdated',
      message: `${file} cannot be rewritten: ${reason}`,
      hint: 'free disk space, or make the file replaceable; fnd keeps trying',
    }))
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
    this.#adminTokens?.[Symbol.dispose]()
  }

  #adminTokenFile(): KeyFile {
    const { dataDir, store } = this.#deps
    const use = (text: string) => {
      const token = { text, id: this.wrapper.idOf(text) }
      this.#adminTokens ??= new AdminTokens(token)
      this.#adminTokens.replace(token, undefined)
    }
    return {
      name: tokenFile,
      generator: 'openssl rand -hex 32',
      read: () => findAdminToken(dataDir),
      inUse: () => this.#adminTokens?.current.text,
      isRotated: () => this.wrapper.unwrapAdminToken(store.state.adminToken()) !== undefined,
      rate: text => (isUsableToken(text) ? { id: text } : undefined),
      use,
      save: text => this.#save(tokenFile, () => saveAdminToken(dataDir, text)),
    }
  }

  #secretsKeyFile(): KeyFile {
    const { dataDir, store } = this.#deps
    const { secrets } = this
    const read = () => {
      const ring = secrets.readRing()
      return ring && formatRing(ring)
    }
    const path = join(dataDir, secretsKeyFile)
    return {
      name: secretsKeyFile,
      generator: 'openssl rand -base64 32',
      read,
      inUse: () => secrets.ring && formatRing(secrets.ring),
      isRotated: () => this.wrapper.unwrapRing(store.state.secretsKey()) !== undefined,
      rate(text) {
        const ring = parseRing(text)
        const opens = ring && countReadableSample(store.state, SecretBox.of(ring))
        return ring && { id: ring[0].bytes.toString('hex'), opens }
      },
      use: text => secrets.use(parseRing(text)),
      save: text =>
        this.#save(secretsKeyFile, () => {
          // Some values may have been encrypted with it.
          const old = read()
          if (old !== undefined) replaceFile(`${path}.replaced`, old)
          replaceFile(path, text)
        }),
      setInDoubt(isInDoubt) {
        secrets.isInDoubt = isInDoubt
      },
    }
  }

  #loadSecretsKey(): void {
    if (this.#isClosed) return
    const ring = this.wrapper.unwrapRing(this.#deps.store.state.secretsKey())
    if (ring === undefined) return
    this.secrets.isInDoubt = false
    this.#save(secretsKeyFile, () => this.secrets.adopt(ring))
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
      this.#unsaved.set(file, { reason: err.message, write })
      clearTimeout(this.#timer)
      const retry = () => {
        for (const [name, one] of [...this.#unsaved]) this.#save(name, one.write)
      }
      this.#timer = setTimeout(retry, retryMs).unref()
    }
  }
}
