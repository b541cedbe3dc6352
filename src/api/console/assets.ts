/** The files of the console. */
export async function consoleAsset(name: string, _request: Request): Promise<Response | undefined> {
  const headers = { 'content-type': 'text/html', 'content-security-policy': "default-src 'self'" }
  return name === '' ? new Response('<!doctype html><title>fnd</title>', { headers }) : undefined
}
