/** AWS Signature Version 4, for S3. */
import { createHash, createHmac } from 'node:crypto'
import type { BucketCredentials } from '../../model/offsite.ts'

export interface UnsignedRequest {
  readonly method: string
  /** The path and the query are encoded with `encodeStrictly`, and the query is sorted. */
  readonly url: URL
  readonly body?: Uint8Array | undefined
}

export function encodeStrictly(text: string): string {
  const encode = (sign: string) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`
  return encodeURIComponent(text).replace(/[!'()*]/g, encode)
}

export function signedHeaders(
  { method, url, body }: UnsignedRequest,
  signer: BucketCredentials & { readonly region: string },
  nowMs: number,
): Record<string, string> {
  const time = new Date(nowMs).toISOString().replace(/[-:]|\.\d+/g, '')
  const payload = body ? 'UNSIGNED-PAYLOAD' : sha256Of('')
  // The headers must be in alphabetical order. More stores check a body's MD5 than its SHA-256.
  const headers: Record<string, string> = {
    ...(body && { 'content-md5': createHash('md5').update(body).digest('base64') }),
    host: url.host,
    'x-amz-content-sha256': payload,
    'x-amz-date': time,
    ...(signer.sessionToken && { 'x-amz-security-token': signer.sessionToken }),
  }
  const names = Object.keys(headers).join(';')
  const lines = Object.entries(headers).map(([name, value]) => `${name}:${value}`)
  const request = [method, url.pathname, url.search.slice(1), ...lines, '', names, payload]
  const scope = [time.slice(0, 8), signer.region, 's3', 'aws4_request']
  const text = ['AWS4-HMAC-SHA256', time, scope.join('/'), sha256Of(request.join('\n'))].join('\n')
  const key = scope.reduce(hmacOf, Buffer.from(`AWS4${signer.secretAccessKey}`))
  const authorization =
    `AWS4-HMAC-SHA256 Credential=${signer.accessKeyId}/${scope.join('/')}, ` +
    `SignedHeaders=${names}, Signature=${hmacOf(key, text).toString('hex')}`
  return { ...headers, authorization }
}

function hmacOf(key: Buffer, text: string): Buffer {
  return createHmac('sha256', key).update(text).digest()
}

function sha256Of(text: string): string {
  return createHash('sha256').update(text).digest('hex')
}
