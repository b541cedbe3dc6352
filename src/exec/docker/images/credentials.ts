/** Finds the credentials for a pull: the app's, else FN_DOCKER_AUTH, else Docker's config file. */
import { readFile } from 'node:fs/promises'
import { assert, FndError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/log.ts'
import { decodeText } from '../../../base/text.ts'
import type { DockerConfig } from '../../../config/docker.ts'
import {
  type AuthConfig,
  authConfig,
  type Credential,
  type DockerAuths,
  noAuths,
  parseAuths,
} from '../../../model/images/registry-auth.ts'
import { runCredentialHelper } from './credential-helper.ts'

/** An app's credential for one registry. */
export interface AppCredential extends Credential {
  /** The host as in image references: `docker.io`, `registry.example:5000`. */
  readonly host: string
  /** Identifies the credential without revealing it. */
  readonly fingerprint: string
}

export type AppCredentials = readonly AppCredential[]

export interface PullAuth {
  readonly config: AuthConfig | undefined
  /** The fingerprint of the app's credential; undefined if the pull does not use one. */
  readonly grant: string | undefined
}

export interface RegistryAuthOptions {
  readonly config: Pick<DockerConfig, 'authText' | 'authFile'>
  readonly credentials: (appId: string) => AppCredentials
  readonly log: Logger
}

export class RegistryAuth {
  readonly #options: RegistryAuthOptions
  readonly #configured: DockerAuths

  constructor(options: RegistryAuthOptions) {
    this.#options = options
    const { authText } = options.config
    const parsed = authText === '' ? undefined : parseAuths(authText)
    assert(parsed?.ok !== false, 'the config was validated when it was read')
    this.#configured = parsed?.auths ?? noAuths
  }

  /** The fingerprint of the credential that the app has for this registry. */
  grantOf(appId: string, host: string): string | undefined {
    return this.#fromApp(appId, host)?.fingerprint
  }

  /** Rejects with `FndError` if the operator's file is unreadable or invalid. */
  async authOf(appId: string, host: string): Promise<PullAuth> {
    const own = this.#fromApp(appId, host)
    if (own !== undefined) return { config: authConfig(host, own), grant: own.fingerprint }
    const found = (await this.#lookUp(this.#configured, host)) ?? (await this.#fromFile(host))
    return { config: found && authConfig(host, found), grant: undefined }
  }

  #fromApp(appId: string, host: string): AppCredential | undefined {
    return this.#options.credentials(appId).find(one => one.host === host)
  }

  /**
   * Reads the file for each pull, as Docker does, because `docker login` may change it at any time.
   */
  async #fromFile(host: string): Promise<Credential | undefined> {
    const { authFile } = this.#options.config
    let text: string
    try {
      text = decodeText(await readFile(authFile))
    } catch (cause) {
      const { code = '', message } = cause as NodeJS.ErrnoException
      if (code === 'ENOENT' || code === 'ENOTDIR') return undefined
      throw new FndError('credentials-unreadable', { detail: message, cause })
    }
    const parsed = parseAuths(text)
    if (parsed.ok) return this.#lookUp(parsed.auths, host)
    throw new FndError('credentials-unreadable', { detail: `${authFile} ${parsed.error}` })
  }

  /** Docker's order: the registry's helper, the default helper, then the file's own entries. */
  async #lookUp(auths: DockerAuths, host: string): Promise<Credential | undefined> {
    const helper = auths.helpers.get(host) ?? auths.store
    const onFailure = (reason: string) =>
      this.#options.log.warn({ helper, registry: host, reason }, 'credential helper failed')
    const fromHelper =
      helper === undefined ? undefined : await runCredentialHelper(helper, host, onFailure)
    return fromHelper ?? auths.credentials.get(host)
  }
}
