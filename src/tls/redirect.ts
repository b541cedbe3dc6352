/** The answer on the plain port of a node that speaks TLS. 308 keeps the method and the body. */
export function redirectToHttps(request: Request, port: string): Response {
  const url = URL.parse(request.url)
  if (url === null) {
    return Response.json({ message: 'The Host header is missing or invalid' }, { status: 400 })
  }
  url.protocol = 'https:'
  url.port = port
  return Response.redirect(url.href, 308)
}
