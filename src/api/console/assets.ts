/** Serves the console's page and files. Each request reads its file from the executable. */
import { readConsoleFile } from './files.ts'

/** No Trusted Types policy is allowed, so the page cannot turn any text into markup or code. */
const policy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "worker-src 'none'",
  "frame-ancestors 'none'",
  "form-action 'none'",
  "base-uri 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join('; ')

const types: Readonly<Record<string, string>> = {
  html: 'text/html; charset=utf-8',
  js: 'text/javascript; charset=utf-8',
  css: 'text/css; charset=utf-8',
  svg: 'image/svg+xml',
}

/** `name` is `''` for the page. Returns undefined if there is no such file. */
export async function consoleAsset(name: string, request: Request): Promise<Response | undefined> {
  if (name === 'index.html') return undefined
  const file = name || 'index.html'
  const packed = (await readConsoleFile(file)) as Uint8Array<ArrayBuffer> | undefined
  if (packed === undefined) return undefined
  const etag = `W/"${Bun.hash(packed).toString(36)}"`
  const headers = new Headers({
    'content-type': types[file.slice(file.lastIndexOf('.') + 1)] ?? 'application/octet-stream',
    'content-security-policy': policy,
    'x-content-type-options': 'nosniff',
    'cross-origin-opener-policy': 'same-origin',
    'cross-origin-resource-policy': 'same-origin',
    'referrer-policy': 'no-referrer',
    'cache-control': name === '' ? 'no-cache' : 'public, max-age=31536000, immutable',
    vary: 'Accept-Encoding',
    etag,
  })
  if (request.headers.get('if-none-match')?.includes(etag)) {
    return new Response(null, { status: 304, headers })
  }
  const accepted = request.headers.get('accept-encoding') ?? ''
  const takesGzip = /\bgzip\b(?!\s*;\s*q=0(?:\.0*)?\s*(?:,|$))/i.test(accepted)
  const body = takesGzip ? packed : Bun.gunzipSync(packed)
  if (takesGzip) headers.set('content-encoding', 'gzip')
  headers.set('content-length', String(body.length))
  return new Response(body, { headers })
}
