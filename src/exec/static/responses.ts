/** Decides the status and headers of a site's responses, in Fn's contract. Pure. */
import { acceptedCodings, type Coding } from '../../http/content.ts'
import { callerPrefix, type TriggerRequest } from '../../http/trigger-request.ts'
import type { ByteRange, StoredFile } from './objects.ts'

/** A response whose body is still to be read. */
export interface Reply {
  readonly headers: readonly string[]
  /** The response has a page in place of a file that is missing. */
  readonly isStandIn?: boolean
  readonly text?: string
  readonly file?: StoredFile
  readonly range?: ByteRange
}

export const immutableLifetime = 'max-age=31536000, immutable'
const locationLengthMax = 16 * 1024

type Fields = Readonly<Record<string, string>>

/** A file in one coding. Its usual replies are prepared, so the gateway converts them only once. */
interface Variant {
  readonly file: StoredFile
  readonly etag: string
  readonly fields: Fields
  readonly whole: Reply
  readonly unchanged: Reply
}

export interface SiteFile {
  readonly plain: Variant
  readonly compressed: ReadonlyMap<Coding, Variant>
}

export interface FileFacts {
  readonly type: string
  readonly isImmutable: boolean
  readonly isPrivate: boolean
}

export function prepareFile(
  plain: StoredFile,
  compressed: readonly (readonly [Coding, StoredFile])[],
  { type, isImmutable, isPrivate }: FileFacts,
): SiteFile {
  const lifetime = isImmutable ? immutableLifetime : 'no-cache'
  const variantOf = (file: StoredFile, coding?: Coding): Variant => {
    const etag = `"${file.id.slice(0, 24)}"`
    const caching = {
      etag,
      'cache-control': isPrivate ? `private, ${lifetime}` : lifetime,
      ...(compressed.length > 0 && { vary: 'Accept-Encoding' }),
    }
    const fields = {
      ...caching,
      'content-type': type,
      'content-length': String(file.bytes),
      'x-content-type-options': 'nosniff',
      ...(coding === undefined ? { 'accept-ranges': 'bytes' } : { 'content-encoding': coding }),
    }
    const whole = { headers: headersOf(200, fields), file }
    return { file, etag, fields, whole, unchanged: { headers: headersOf(304, caching) } }
  }
  return {
    plain: variantOf(plain),
    compressed: new Map(compressed.map(([coding, file]) => [coding, variantOf(file, coding)])),
  }
}

/** Evaluates the conditions in the order of RFC 9110 §13.2.2. */
export function fileReply(found: SiteFile, request: TriggerRequest): Reply {
  const asked = request.method === 'GET' ? fieldOf(request, 'range') : ''
  const variant = asked === '' ? variantFor(found, request) : found.plain
  const { etag, fields, file } = variant
  const required = fieldOf(request, 'if-match')
  if (required !== '' && required !== '*' && !required.split(/[, ]/).includes(etag)) {
    return textReply(412, 'The file has changed')
  }
  const known = fieldOf(request, 'if-none-match')
  if (known === '*' || known.includes(etag)) return variant.unchanged
  if (asked === '' || (fieldOf(request, 'if-range') || etag) !== etag) return variant.whole
  const range = parseRange(asked, file.bytes)
  if (range === undefined) return variant.whole
  if (range.start >= range.end) {
    return textReply(416, 'Range not satisfiable', { 'content-range': `bytes */${file.bytes}` })
  }
  const part = {
    'content-range': `bytes ${range.start}-${range.end - 1}/${file.bytes}`,
    'content-length': String(range.end - range.start),
  }
  return { headers: headersOf(206, { ...fields, ...part }), file, range }
}

/** `page` is the site's `404.html`, or the target of a rule. */
export function notFoundReply(page: SiteFile | null, request: TriggerRequest, status = 404): Reply {
  if (page === null) return textReply(status, 'Not found')
  const { file, fields } = variantFor(page, request)
  const { etag: _, 'accept-ranges': __, ...rest } = fields
  return { headers: headersOf(status, rest), file, isStandIn: true }
}

/** Adds or removes the trailing slash. The location is relative, to keep a proxy's prefix. */
export function slashReply(path: string, query: string): Reply {
  const segments = path.split('/')
  const last = segments.findLastIndex(segment => segment !== '')
  const slashes = segments.length - 1 - last
  const location = slashes === 0 ? `./${segments[last]}/` : '../'.repeat(slashes) + segments[last]
  return redirectReply(308, location + query)
}

export function redirectReply(status: number, location: string): Reply {
  if (location.length > locationLengthMax) return textReply(414, 'The URL is too long')
  return textReply(status, `Moved to ${location}`, { location })
}

export function textReply(status: number, text: string, fields: Fields = {}): Reply {
  const own = { 'content-type': 'text/plain; charset=utf-8', 'cache-control': 'no-cache' }
  return { headers: headersOf(status, { ...own, ...fields }), text: `${text}\n` }
}

/** The value of a request header; `''` if the request lacks it. */
export function fieldOf({ fields }: TriggerRequest, name: string): string {
  for (let at = 0; at < fields.length; at += 2) {
    if (fields[at] === name) return fields[at + 1] ?? ''
  }
  return ''
}

function variantFor({ plain, compressed }: SiteFile, request: TriggerRequest): Variant {
  for (const coding of acceptedCodings(fieldOf(request, 'accept-encoding'))) {
    const variant = compressed.get(coding)
    if (variant !== undefined) return variant
  }
  return plain
}

/** Undefined for anything but one valid range, which a server may ignore. */
function parseRange(header: string, bytes: number): ByteRange | undefined {
  const [, first = '', last = ''] = /^bytes=(\d*)-(\d*)$/i.exec(header) ?? []
  if (first === '' && last === '') return undefined
  if (first === '') return { start: Math.max(0, bytes - Number(last)), end: bytes }
  if (last === '') return { start: Number(first), end: bytes }
  if (Number(last) < Number(first)) return undefined
  return { start: Number(first), end: Math.min(Number(last) + 1, bytes) }
}

function headersOf(status: number, fields: Fields): string[] {
  const passed = Object.entries(fields).flatMap(([name, value]) => [
    name === 'content-type' ? name : callerPrefix + name,
    value,
  ])
  return ['fn-http-status', String(status), ...passed]
}
