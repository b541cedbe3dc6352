/**
 * Finds the file that a request to a static site asks for, and responds with it.
 *
 * The path is looked up in the index of the site's tree, so no request names a file on disk. Rules
 * of `_redirects` may replace the result, and those of `_headers` add to it. A path without a file
 * may get an asset of another version, the target of a rule, or the page of a single-page app, and
 * otherwise gets 404.
 */
import { FndError } from '../../base/errors.ts'
import type { FnResponse } from '../../http/client/exchange.ts'
import { noBytes } from '../../http/server/response.ts'
import { applyHeaders } from '../../http/site/headers.ts'
import { type AssetKind, asksForPage, assetKindOf, mergeSlashes } from '../../http/site/names.ts'
import {
  findRedirect,
  isRedirect,
  locationOf,
  type RedirectRule,
  targetPathOf,
} from '../../http/site/redirects.ts'
import type { TriggerRequest } from '../../http/trigger-request.ts'
import { decodePath, pathOf, queryOf } from '../../http/url.ts'
import { pathBytesMax } from '../../model/manifests/manifest.ts'
import type { Version } from '../../store/state/kinds/versions/versions.ts'
import { Cache } from './cache.ts'
import { isServable, SiteFiles, type SiteRules } from './files.ts'
import { type ObjectDeps, Objects } from './objects.ts'
import {
  fieldOf,
  fileReply,
  immutableLifetime,
  notFoundReply,
  type Reply,
  redirectReply,
  type SiteFile,
  slashReply,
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

interface SiteRequest {
  readonly site: SiteSpec
  readonly rules: SiteRules
  readonly request: TriggerRequest
  /** The path within the site, decoded; `''` if it is invalid. */
  readonly path: string
}

export class Sites {
  readonly #deps: SiteDeps
  readonly #objects: Objects
  readonly #files: SiteFiles
  /** Headers with those of rules added. The gateway converts a list that it knows only once. */
  readonly #heads = new Cache<string[]>(4 * 2 ** 20, headers => 3 * headers.join().length)
  readonly #versions = new WeakMap<SiteSpec, readonly Version[]>()

  constructor(deps: SiteDeps) {
    this.#deps = deps
    this.#objects = new Objects(deps)
    this.#files = new SiteFiles(this.#objects)
  }

  /** Rejects with `FndError` if the files cannot be read. */
  async respond(site: SiteSpec, request: TriggerRequest): Promise<FnResponse> {
    const rules = await this.#files.rulesOf(site)
    const siteRequest = { site, rules, request, path: sitePathOf(request) }
    const reply = await this.#replyTo(siteRequest)
    const headers = rules.bytes === 0 ? reply.headers : await this.#headersOf(siteRequest, reply)
    const { text, file, range } = reply
    if (file === undefined || request.method === 'HEAD') {
      const body = text === undefined ? noBytes : Buffer.from(text)
      return { status: 200, headers, body, length: body.length }
    }
    const length = range === undefined ? file.bytes : range.end - range.start
    const body = await this.#objects.open(file, range, site.fn.appId)
    return { status: 200, headers, body, length, isCharged: true }
  }

  #headersOf(
    { site, rules, path }: SiteRequest,
    reply: Reply,
  ): readonly string[] | Promise<string[]> {
    const matching = rules.headers.matching(path)
    if (matching.length === 0) return reply.headers
    const { hash, isPrivate } = site
    const isRequestedFile = reply.text === undefined && !reply.isStandIn
    const lines = matching.map(rule => rule.line)
    return this.#heads.get(
      `${hash} ${isPrivate} ${isRequestedFile} ${lines} ${reply.headers}`,
      async () => applyHeaders(reply.headers, matching, { isPrivate, isRequestedFile }),
    )
  }

  async #replyTo(siteRequest: SiteRequest): Promise<Reply> {
    const { site, rules, request, path } = siteRequest
    const { method, url, prefix } = request
    // A call by id has no URL, and gets the front page.
    if (method !== 'GET' && method !== 'HEAD' && url !== '') {
      return textReply(405, 'Method not allowed', { allow: 'GET, HEAD' })
    }
    if (path === '' && pathOf(url) === prefix) return slashReply(prefix, queryOf(url))
    if (!site.isPrivate && rules.closed.has(path)) return this.#refuse(siteRequest)
    const file = await this.#files.at(site, path)
    if (file === null && !isServable(path)) return this.#notFound(siteRequest)
    const own = file === null ? await this.#correctSlash(siteRequest) : fileReply(file, request)
    const rule = findRedirect(rules.redirects, path, own !== undefined)
    if (own === undefined) return this.#substitute(siteRequest, rule)
    return (rule && (await this.#follow(siteRequest, rule))) ?? own
  }

  /** A forced redirect still applies, because it may lead to the site's login page. */
  async #refuse(siteRequest: SiteRequest): Promise<Reply> {
    const rule = findRedirect(siteRequest.rules.redirects, siteRequest.path, true)
    const redirect = rule && isRedirect(rule) ? await this.#follow(siteRequest, rule) : undefined
    return redirect ?? textReply(403, 'Forbidden')
  }

  /** Redirects instead of serving the page, because its relative links depend on the slash. */
  async #correctSlash({ site, request, path }: SiteRequest): Promise<Reply | undefined> {
    const whole = pathOf(request.url)
    const other = whole.endsWith('/') ? path.slice(0, -1) : `${path}/`
    return (await this.#files.at(site, other)) ? slashReply(whole, queryOf(request.url)) : undefined
  }

  /** The reply for a path that has no file in this version. */
  async #substitute(siteRequest: SiteRequest, rule: RedirectRule | undefined): Promise<Reply> {
    const { site, request, path } = siteRequest
    // A catch-all rule must not hide the chunks that an open page needs.
    const isDeliberate = rule !== undefined && (rule.isForced || rule.source.pattern === undefined)
    const isMoved = rule !== undefined && isRedirect(rule) && rule.source.path !== '/*'
    const earlier = isDeliberate || isMoved ? null : await this.#earlierAsset(siteRequest)
    if (earlier !== null) return fileReply(earlier, request)
    const ruled = rule && (await this.#follow(siteRequest, rule))
    if (ruled !== undefined) return ruled
    const isAppRoute = site.isSpa && asksForPage(path, fieldOf(request, 'accept'))
    const page = isAppRoute ? await this.#files.at(site, '/') : null
    return page === null ? this.#notFound(siteRequest) : rewrittenReply(page, siteRequest)
  }

  /** Undefined if the rule rewrites to a file that does not exist. */
  async #follow(siteRequest: SiteRequest, rule: RedirectRule): Promise<Reply | undefined> {
    const { site, request } = siteRequest
    if (isRedirect(rule)) {
      return redirectReply(
        rule.status,
        locationOf(rule, request.prefix ?? '', queryOf(request.url)),
      )
    }
    const path = targetPathOf(rule)
    const file = (await this.#files.at(site, path)) ?? (await this.#files.at(site, `${path}/`))
    if (rule.status !== 200) return notFoundReply(file, request, rule.status)
    return file === null ? undefined : rewrittenReply(file, siteRequest)
  }

  async #notFound({ site, request }: SiteRequest): Promise<Reply> {
    return notFoundReply(await this.#files.at(site, '/404.html'), request)
  }

  /** Finds the asset in another version, from which the visitor's page may have come. */
  async #earlierAsset({ site, path }: SiteRequest): Promise<SiteFile | null> {
    const kind = assetKindOf(path)
    for (const hash of kind === undefined ? [] : this.#otherBundles(site, kind)) {
      try {
        const file =
          (await this.#deps.isSite(hash)) && (await this.#files.at({ ...site, hash }, path))
        if (file) return file
      } catch (error) {
        // A version that is lost must not hide the files of the others.
        if (!(error instanceof FndError)) throw error
      }
    }
    return null
  }

  #otherBundles(site: SiteSpec, kind: AssetKind): string[] {
    const versions = this.#versions.get(site) ?? this.#deps.versionsOf(site.fn)
    this.#versions.set(site, versions)
    return publishedBundles(versions, this.#deps.nowMs() - site.fn.updatedMs, kind, site.isPrivate)
  }
}

function sitePathOf({ url, prefix }: TriggerRequest): string {
  if (prefix === undefined) return '/'
  const path = decodePath(pathOf(url).slice(prefix.length))
  return path.length > pathBytesMax ? '' : mergeSlashes(path)
}

/** Serves a file under another path, where the next version may have other content. */
function rewrittenReply(file: SiteFile, { request, path }: SiteRequest): Reply {
  const reply = fileReply(file, request)
  const isPage = file.plain.fields['content-type']?.startsWith('text/html')
  if (isPage) return assetKindOf(path) === undefined ? reply : { ...reply, isStandIn: true }
  const headers = reply.headers.map(text => text.replace(immutableLifetime, 'no-cache'))
  return { ...reply, headers }
}
