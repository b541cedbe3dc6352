/**
 * A strong `ETag` names exact bytes, so a compressed response needs its own. A weak one would fail
 * every `If-Match`. The tag therefore gets a suffix, which the function never sees. Pure.
 */
import { acceptedCodings, type Coding, codings } from '../../http/content.ts'
import type { HttpRequest } from '../../http/server/request.ts'

type Asked = Pick<HttpRequest, 'method' | 'headers'>

/** Captures the name, and the tag without its closing quote. */
const strongTag = /^(etag: )("[^"\r]*)"/im

function endingOf(coding: Coding): string {
  return `-fnd-${coding}"`
}

export function withCodedTag(lines: string, coding: Coding): string {
  return lines.replace(strongTag, `$1$2${endingOf(coding)}`)
}

/**
 * Removes the suffixes from the conditions in `fields`, where names and values alternate.
 * `If-Range` keeps its suffix and fails, because a plain range cannot continue a compressed body.
 */
export function restoreTags(fields: string[], request: Asked): void {
  for (let at = 0; at < fields.length; at += 2) {
    const name = fields[at]
    if (name !== 'if-match' && name !== 'if-none-match') continue
    for (const coding of name === 'if-match' ? codings : usableCodings(request)) {
      fields[at + 1] = (fields[at + 1] ?? '').replaceAll(endingOf(coding), '"')
    }
  }
}

/** Gives a 304 the tag of the copy that the client has (RFC 9110 §15.4.5). */
export function withKnownTag(lines: string, request: Asked): string {
  const start = strongTag.exec(lines)?.[2]
  if (start === undefined) return lines
  const known = request.headers.get('if-none-match') ?? ''
  const coding = usableCodings(request).find(one => known.includes(start + endingOf(one)))
  return coding === undefined ? lines : withCodedTag(lines, coding)
}

/** A shared cache lists all its copies, including those that this client cannot decode. */
function usableCodings({ method, headers }: Asked): readonly Coding[] {
  const isRead = method === 'GET' || method === 'HEAD'
  return isRead ? acceptedCodings(headers.get('accept-encoding') ?? '') : codings
}
