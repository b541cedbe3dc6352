/**
 * How the command line trusts a TLS node on its own machine, whose certificates name public hosts
 * or are not issued yet. The node also serves a self-issued certificate under a reserved name, and
 * writes that certificate's CA beside the admin token.
 */

import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { replaceFile } from '../base/files/fsync.ts'

export interface LocalTrust {
  readonly url: string
  readonly serverName: string
  /** PEM. */
  readonly ca: string
}

const fileName = 'local-tls.json'

export function writeLocalTrust(dataDir: string, trust: LocalTrust): void {
  replaceFile(join(dataDir, fileName), JSON.stringify(trust), { sync: 'none' })
}

export function removeLocalTrust(dataDir: string): void {
  rmSync(join(dataDir, fileName), { force: true })
}

export function readLocalTrust(dataDir: string): LocalTrust | undefined {
  try {
    const trust = JSON.parse(readFileSync(join(dataDir, fileName), 'utf8')) as LocalTrust
    return URL.canParse(trust.url) ? trust : undefined
  } catch (cause) {
    // A power cut may leave the file empty; the next start writes it again.
    if (cause instanceof SyntaxError) return undefined
    const { code = '' } = cause as NodeJS.ErrnoException
    if (['ENOENT', 'EACCES', 'ENOTDIR'].includes(code)) return undefined
    throw cause
  }
}
