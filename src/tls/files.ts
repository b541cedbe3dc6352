/**
 * Certificate files, read again when they change. Their content is polled: certbot and Kubernetes
 * replace symbolic links, which a watch on the file would miss.
 */
import { readFile } from 'node:fs/promises'
import type { CertificatePaths } from '../config-tls.ts'
import { StartError } from '../errors.ts'
import type { Logger } from '../log.ts'
import { decodeText } from '../text.ts'
import { type Certificate, parseCertificate } from './certificate.ts'

export class CertificateFile {
  readonly #paths: CertificatePaths
  readonly #log: Logger
  certificate: Certificate
  /** Why the files as they are now cannot be used. */
  fault: string | undefined

  static async open(paths: CertificatePaths, log: Logger): Promise<CertificateFile> {
    try {
      return new CertificateFile(paths, await load(paths), log)
    } catch (cause) {
      const files = [...new Set([paths.cert, paths.key])].join(' and ')
      throw new StartError(`cannot use ${files} for TLS: ${(cause as Error).message}`, { cause })
    }
  }

  private constructor(paths: CertificatePaths, certificate: Certificate, log: Logger) {
    this.#paths = paths
    this.#log = log.child({ file: paths.cert })
    this.certificate = certificate
    this.#announce()
  }

  /** Keeps the last good pair while the files are unusable, as they are between two writes. */
  async refresh(): Promise<void> {
    try {
      const before = this.certificate
      this.certificate = await load(this.#paths, before)
      this.fault = undefined
      if (this.certificate !== before) this.#announce()
    } catch (cause) {
      const fault = (cause as Error).message
      if (fault !== this.fault) this.#log.warn(`the previous certificate stays in use: ${fault}`)
      this.fault = fault
    }
  }

  #announce(): void {
    const { names, notAfterMs } = this.certificate
    const fields = { names, expires: new Date(notAfterMs).toISOString() }
    if (notAfterMs < Date.now()) this.#log.warn(fields, 'loaded an expired certificate')
    else this.#log.info(fields, 'loaded a certificate')
  }
}

async function load(paths: CertificatePaths, known?: Certificate): Promise<Certificate> {
  const cert = decodeText(await readFile(paths.cert))
  const key = decodeText(await readFile(paths.key))
  return known?.cert === cert && known.key === key ? known : parseCertificate(cert, key)
}
