/**
 * Certificate files, read again when they change. Their content is polled: certbot and Kubernetes
 * replace symbolic links, which a watch on the file would miss.
 */

import { readFile } from 'node:fs/promises'
import { StartError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import { decodeText, withLineFeeds } from '../base/text.ts'
import type { CertificatePaths } from '../config/tls.ts'
import { type Certificate, parseCertificate } from './certificate.ts'

export class CertificateFile {
  readonly paths: CertificatePaths
  readonly #log: Logger
  certificate: Certificate
  /** Why the files as they are now cannot be used. */
  error: string | undefined

  static async open(paths: CertificatePaths, log: Logger): Promise<CertificateFile> {
    try {
      return new CertificateFile(paths, await loadCertificate(paths), log)
    } catch (cause) {
      const files = [...new Set([paths.cert, paths.key])].join(' and ')
      throw new StartError(`cannot use ${files} for TLS: ${(cause as Error).message}`, { cause })
    }
  }

  private constructor(paths: CertificatePaths, certificate: Certificate, log: Logger) {
    this.paths = paths
    this.#log = log.child({ file: paths.cert })
    this.certificate = certificate
    this.#logLoaded()
  }

  /** Keeps the last good pair while the files are unusable, as they are between two writes. */
  async refresh(): Promise<void> {
    try {
      const before = this.certificate
      this.certificate = await loadCertificate(this.paths, before)
      this.error = undefined
      if (this.certificate !== before) this.#logLoaded()
    } catch (cause) {
      const error = (cause as Error).message
      if (error !== this.error) this.#log.warn(`the previous certificate stays in use: ${error}`)
      this.error = error
    }
  }

  #logLoaded(): void {
    const { names, notAfterMs } = this.certificate
    const fields = { names, expires: new Date(notAfterMs).toISOString() }
    if (notAfterMs < Date.now()) this.#log.warn(fields, 'loaded an expired certificate')
    else this.#log.info(fields, 'loaded a certificate')
  }
}

export async function loadCertificate(
  paths: CertificatePaths,
  known?: Certificate,
): Promise<Certificate> {
  const cert = withLineFeeds(decodeText(await readFile(paths.cert)))
  const key = withLineFeeds(decodeText(await readFile(paths.key)))
  return known?.cert === cert && known.key === key ? known : parseCertificate(cert, key)
}
