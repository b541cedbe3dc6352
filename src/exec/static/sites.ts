/** Finds the file that a request to a static site asks for, and responds with it. */
import { FndError } from '../../base/errors.ts'
import type { FnResponse } from '../../http/client/exchange.ts'
import { type Coding, codings } from '../../http/content.ts'
import { noBytes } from '../../http/server/response.ts'
import type { TriggerRequest } from '../../http/trigger-request.ts'
import { decodePath, pathOf, queryOf } from '../../http/url.ts'
import { pathBytesMax } from '../../model/manifest.ts'
import { isHiddenPath, siteDir } from '../../model/site-manifest.ts'
import type { Version } from '../../store/state/kinds/versions.ts'
import { Cache } from './cache.ts'
import { asksForPage, candidatesOf, mayBeHashed } from './names.ts'
import { type ObjectDeps, Objects, type StoredFile } from './objects.ts'
import {
  directoryReply,
  fieldOf,
  fileReply,
  notFoundReply,
  prepareFile,
  type Reply,
  type SiteFile,
  textReply,
} from './responses.ts'
import type { SiteSpec } from './spec.ts'
import { publishedBundles } from './versions.ts'

export interface SiteDeps extends ObjectDeps {
  readonly versionsOf: (fn: SiteSpec['fn']) => readonly Version[]
  /** Fetches the bundle unless it is here. Rejects with `FndError`. */
  readonly isSite: (hash: string) => Promise<boolean>
  readonly nowMs: () => number
}

/** About what the prepared headers of a file in one coding take. */
const variantBytes = 2048

export class Sites {
  readonly #deps: SiteDeps
  readonly #objects: Objects
  /** Null for a file that does not exist. */
  readonly #files = new Cache<SiteFile | null>(16 * 2 ** 20, file =>
    file === null ? 0 : (1 + file.compressed.size) * variantBytes,
  )
  readonly #versions = new WeakMap<SiteSpec, readonly Version[]>()

  constructor(deps: SiteDeps) {
    this.#deps = deps
    this.#objects = new Objects(deps)
  }

  /** Rejects with `FndError` if the files cannot be read. */
  async respond(site: SiteSpec, request: TriggerRequest): Promise<FnResponse> {
    const { headers, text, file, range } = await this.#replyTo(site, request)
    if (file === undefined || request.method === 'HEAD') {
      const body = text === undefined ? noBytes : Buffer.from(text)
      return { status: 200, headers, body, length: body.length }
    }
    const length = range === undefined ? file.bytes : range.end - range.start
    return { status: 200, headers, body: await this.#objects.open(file, range), length }
  }

  async #replyTo(site: SiteSpec, request: TriggerRequest): Promise<Reply> {
    const { method, url, prefix } = request
    // A call by id has no URL, and gets the front page.
    if (method !== 'GET' && method !== 'HEAD' && url !== '') {
      return textReply(405, 'Method not allowed', { allow: 'GET, HEAD' })
    }
    const whole = pathOf(url)
    if (whole === prefix) return directoryReply(whole, queryOf(url))
    const path = prefix === undefined ? '/' : decodePath(whole.slice(prefix.length))
    if (path.startsWith('/') && path.length <= pathBytesMax && !isHiddenPath(path)) {
      for (const candidate of candidatesOf(path)) {
        const file = await this.#file(site, candidate)
        if (file !== null) return fileReply(file, request)
      }
      if (await this.#file(site, `${path}/index.html`)) return directoryReply(whole, queryOf(url))
      const substitute = await this.#substitute(site, path, request)
      if (substitute !== null) return fileReply(substitute, request)
    }
    return notFoundReply(await this.#file(site, '/404.html'), request)
  }

  /** The file in another version, from which the visitor's page may be, or else the app's page. */
  async #substitute(site: SiteSpec, path: string, request: TriggerRequest) {
    for (const hash of mayBeHashed(path) ? this.#otherBundles(site) : []) {
      try {
        const file = (await this.#deps.isSite(hash)) && (await this.#file({ ...site, hash }, path))
        if (file) return file
      } catch (error) {
        // A version that is lost must not hide the files of the others.
        if (!(error instanceof FndError)) throw error
      }
    }
    const isAppRoute = site.isSpa && asksForPage(path, fieldOf(request, 'accept'))
    return isAppRoute ? this.#file(site, '/index.html') : null
  }

  #otherBundles(site: SiteSpec): string[] {
    const versions = this.#versions.get(site) ?? this.#deps.versionsOf(site.fn)
    this.#versions.set(site, versions)
    return publishedBundles(versions, this.#deps.nowMs() - site.fn.updatedMs)
  }

  #file({ hash, isPrivate }: SiteSpec, path: string): SiteFile | null | Promise<SiteFile | null> {
    return this.#files.get(`${hash} ${isPrivate} ${path}`, async () => {
      const plain = await this.#objects.find(hash, siteDir + path)
      if (plain === undefined) return null
      const compressed: [Coding, StoredFile][] = []
      for (const coding of codings) {
        const file = await this.#objects.find(hash, coding + path)
        if (file !== undefined) compressed.push([coding, file])
      }
      return prepareFile(path, plain, compressed, isPrivate)
    })
  }
}
