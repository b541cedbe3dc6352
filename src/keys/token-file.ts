/** The file of the admin token, which the first start writes to the data directory. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { StartError } from '../base/errors.ts'
import { createOnce, readTextIfExists, replaceFile, writePrivateFile } from '../base/files/fsync.ts'

export const tokenFile = 'admin.token'
const tokenLengthMin = 16

export function isUsableToken(text: string): boolean {
  return text.length >= tokenLengthMin && /^[!-~]+$/.test(text)
}

/** Undefined if the file is missing or holds no usable token. */
export function findAdminToken(dataDir: string): string | undefined {
  try {
    return readToken(join(dataDir, tokenFile))
  } catch (error) {
    if (error instanceof StartError) return undefined
    throw error
  }
}

function readToken(path: string): string | undefined {
  const text = readTextIfExists(path)?.trim()
  if (text === undefined) return undefined
  if (!isUsableToken(text)) {
    throw new StartError(
      `${path} holds no usable token (at least ${tokenLengthMin} printable characters). ` +
        'Remove it and restart fnd to generate a new one.',
    )
  }
  return text
}

export function newAdminToken(): string {
  return randomBytes(32).toString('base64url')
}

/** Returns the token of this data directory, and creates it if there is none. */
export function ensureAdminToken(dataDir: string): string {
  const path = join(dataDir, tokenFile)
  const existing = readToken(path)
  if (existing !== undefined) return existing
  const token = newAdminToken()
  createOnce(path, `${token}\n`)
  // Another process may have created the file first.
  return readToken(path) ?? token
}

/** Stores the token of the cluster that this node joined. All nodes share one token. */
export async function adoptAdminToken(dataDir: string, token: string): Promise<void> {
  await writePrivateFile(join(dataDir, tokenFile), `${token}\n`)
}

/** Stores a rotated token. Returns false if the file has it already. */
export function saveAdminToken(dataDir: string, token: string): boolean {
  const path = join(dataDir, tokenFile)
  if (readTextIfExists(path)?.trim() === token) return false
  replaceFile(path, `${token}\n`)
  return true
}
