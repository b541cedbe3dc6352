import type { HttpRequest } from '../http/server/request.ts'

/** The response on the plain HTTP port of a TLS node. 308 preserves the method and the body. */
export function redirectToHttps(request: HttpRequest, port: string): Response {
  const url = new URL(request.url)
  if (URL.parse(`http://${request.headers.get('host') ?? ''}`)?.host !== url.host) {
    return Response.json({ message: 'The Host header is missing or invalid' }, { status: 400 })
  }
  url.protocol = 'https:'
  url.port = port
  return Response.redirect(url.href, 308)
}
