import type { HttpRequest } from '../http/server/request.ts'

/** The answer on the plain port of a node that speaks TLS. 308 keeps the method and the body. */
export function redirectToHttps(request: HttpRequest, port: string): Response {
  const url = new URL(request.url)
  if (URL.parse(`http://${request.headers.get('host') ?? ''}`)?.host !== url.host) {
    return Response.json({ message: 'The Host header is missing or invalid' }, { status: 400 })
  }
  url.protocol = 'https:'
  url.port = port
  return Response.redirect(url.href, 308)
}
