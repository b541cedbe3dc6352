/** Looks up the files and rules of one version of a site, and caches them. */
import { type Coding, codings, contentTypeOf } from '../../http/content.ts'
import { type HeaderRule, parseHeaders } from '../../http/site/headers.ts'
import { candidatesOf, hasExtension, isInHashedDir, spellingsOf } from '../../http/site/names.ts'
import {
  ClosedPaths,
  protectionsInHeaders,
  protectionsInRedirects,
} from '../../http/site/protection.ts'
import { parseRedirects, type RedirectRule } from '../../http/site/redirects.ts'
import { type RuleTable, ruleFileBytesMax } from '../../http/site/table.ts'
import { pathBytesMax } from '../../model/manifests/manifest.ts'
import {
  headersFile,
  immutableDir,
  isHiddenPath,
  redirectsFile,
  siteDir,
} from '../../model/manifests/site.ts'
import { Cache } from './cache.ts'
import { imageTypeOf, signatureBytes } from './image-types.ts'
import type { Objects, StoredFile } from './objects.ts'
import { prepareFile, type SiteFile } from './responses.ts'
import type { SiteSpec } from './spec.ts'

export interface SiteRules {
  readonly headers: RuleTable<HeaderRule>
  readonly redirects: RuleTable<RedirectRule>
  /** The paths that only a private site serves. */
  readonly closed: ClosedPaths
  /** The size of `_headers` and `_redirects` together. */
  readonly bytes: number
}

/** About what the prepared headers of a file in one coding take. */
const variantBytes = 2048

export function isServable(path: string): boolean {
  if (path === `/${headersFile}` || path === `/${redirectsFile}`) return false
  return path.startsWith('/') && path.length <= pathBytesMax && !isHiddenPath(path)
}

export class SiteFiles {
  readonly #objects: Objects
  /** Null for a file that does not exist. */
  readonly #files = new Cache<SiteFile | null>(16 * 2 ** 20, file =>
    file === null ? 0 : (1 + file.compressed.size) * variantBytes,
  )
  readonly #rules = new Cache<SiteRules>(16 * 2 ** 20, rules => 1024 + 4 * rules.bytes)

  constructor(objects: Objects) {
    this.#objects = objects
  }

  /** The file that a request's path stands for. */
  async at(site: SiteSpec, path: string): Promise<SiteFile | null> {
    if (!isServable(path)) return null
    for (const candidate of candidatesOf(path)) {
      const key = `${site.hash} ${site.isPrivate} ${candidate}`
      const file = await this.#files.get(key, () => this.#load(site, candidate))
      if (file !== null) return file
    }
    return null
  }

  /** The deploy has reported the lines and files that are ignored here. */
  rulesOf({ hash }: SiteSpec): SiteRules | Promise<SiteRules> {
    return this.#rules.get(hash, async () => {
      const headers = await this.#ruleText(hash, headersFile)
      const redirects = await this.#ruleText(hash, redirectsFile)
      return {
        headers: parseHeaders(headers).table,
        redirects: parseRedirects(redirects).table,
        closed: new ClosedPaths([
          ...protectionsInHeaders(headers),
          ...protectionsInRedirects(redirects),
        ]),
        bytes: headers.length + redirects.length,
      }
    })
  }

  async #ruleText(hash: string, name: string): Promise<string> {
    const file = await this.#objects.find(hash, `${siteDir}/${name}`)
    if (file === undefined || file.bytes > ruleFileBytesMax) return ''
    return String(await this.#readStart(file, file.bytes))
  }

  async #load(site: SiteSpec, requested: string): Promise<SiteFile | null> {
    const { hash, isPrivate } = site
    // Checked here, so that neither a rewrite nor a later version reaches a closed file.
    if (!isPrivate && (await this.rulesOf(site)).closed.hasFile(requested)) return null
    for (const path of spellingsOf(requested)) {
      const plain = await this.#objects.find(hash, siteDir + path)
      if (plain === undefined) continue
      const compressed: [Coding, StoredFile][] = []
      for (const coding of codings) {
        const file = await this.#objects.find(hash, coding + path)
        if (file !== undefined) compressed.push([coding, file])
      }
      const isImmutable =
        isInHashedDir(path) || (await this.#objects.find(hash, immutableDir + path)) !== undefined
      const type = await this.#typeOf(path, plain)
      return prepareFile(plain, compressed, { type, isImmutable, isPrivate })
    }
    return null
  }

  async #typeOf(path: string, file: StoredFile): Promise<string> {
    if (hasExtension(path)) return contentTypeOf(path)
    return imageTypeOf(await this.#readStart(file, signatureBytes)) ?? contentTypeOf(path)
  }

  async #readStart(file: StoredFile, bytes: number): Promise<Buffer> {
    const body = await this.#objects.open(file, { start: 0, end: Math.min(bytes, file.bytes) })
    return Buffer.concat(body instanceof Uint8Array ? [body] : await Array.fromAsync(body))
  }
}
