/** Adds the notices of a request to its response. */
import { parseExact, stringifyExact } from '../../base/parse/json-text.ts'
import { type Notice, noticesHeader, noticesPreference } from '../../model/warnings/notices.ts'

/** Proxies limit the size of headers. */
const headerNoticesMax = 5

export function prefers(request: Request, preference: string): boolean {
  const given = request.headers.get('prefer') ?? ''
  return given.split(/[,;]/).some(one => one.trim().toLowerCase() === preference)
}

/** Fn's clients and released ones expect the body as it is, so others must ask for the field. */
export async function withNotices(
  request: Request,
  response: Response,
  given: readonly Notice[],
): Promise<Response> {
  if (given.length === 0) return response
  const unique = new Map(given.map(one => [one.message, one]))
  const isWarning = ({ message }: Notice) => Number(message.startsWith('warning'))
  const notices = [...unique.values()].sort((a, b) => isWarning(b) - isWarning(a))
  const isEmpty = response.status === 204
  const isJson = response.headers.get('content-type')?.startsWith('application/json')
  if (!prefers(request, noticesPreference) || !(isEmpty || isJson)) {
    response.headers.set(noticesHeader, headerOf(notices))
    return response
  }
  const body = isEmpty ? {} : (parseExact(await response.text()) as object)
  const headers = new Headers(response.headers)
  headers.delete('content-length')
  headers.set('content-type', 'application/json; charset=utf-8')
  headers.set('preference-applied', noticesPreference)
  const status = isEmpty ? 200 : response.status
  return new Response(`${stringifyExact({ ...body, notices })}\n`, { status, headers })
}

function headerOf(notices: readonly Notice[]): string {
  const lines = notices.slice(0, headerNoticesMax).map(({ message }) => message)
  const more = notices.length - lines.length
  if (more > 0) lines.push(`and ${more} more; a newer fnd command shows all notices of a change`)
  return encodeURIComponent(lines.join('\n').toWellFormed())
}
