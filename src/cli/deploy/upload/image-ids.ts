/**
 * The cluster names a stored image by the digest of its configuration. containerd's image store
 * reveals that digest only in an export, so this machine remembers it from the last one.
 */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { tryParseJson } from '../../../base/parse/json-text.ts'
import { userDir } from '../../../config/client/user-dirs.ts'
import type { Variables } from '../../project/variables.ts'

const entriesMax = 200

export class ImageIds {
  readonly #path: string
  readonly #ids: Map<string, unknown>

  constructor(env: Variables) {
    this.#path = join(userDir('state', env), 'image-ids.json')
    const text = ignoreFileErrors(() => readFileSync(this.#path, 'utf8'))
    this.#ids = new Map(Object.entries(Object(tryParseJson(text ?? '{}'))))
  }

  get(key: string): string | undefined {
    const id = this.#ids.get(key)
    return typeof id === 'string' ? id : undefined
  }

  set(key: string, id: string): void {
    this.#ids.set(key, id)
    const newest = Object.fromEntries([...this.#ids].slice(-entriesMax))
    ignoreFileErrors(() => {
      mkdirSync(dirname(this.#path), { recursive: true })
      writeFileSync(this.#path, JSON.stringify(newest))
    })
  }
}

/** Without the file, a deploy only takes longer. */
function ignoreFileErrors<T>(use: () => T): T | undefined {
  try {
    return use()
  } catch (cause) {
    if (cause instanceof Error && 'errno' in cause) return undefined
    throw cause
  }
}
