/** Requests as clients of API v1 and fnlb make them. */
import { createHmac } from 'node:crypto'
import { checkedFetch } from '../api/responses.ts'
import { binary, type Fnd } from '../e2e/fnd.ts'

export interface Answer {
  readonly status: number
  // biome-ignore lint/suspicious/noExplicitAny: bodies of many shapes, checked by each test
  readonly body: any
}

export const iron = { 'fnd-dialect': 'iron' }
export const goClient = { 'user-agent': 'Go-http-client/1.1', accept: 'application/json' }
export const zeroTime = '0001-01-01T00:00:00.000Z'

/** `line` is `METHOD /path`. A body that is a string is sent as it is. */
export function clientOf(server: () => { url: string; token: string }, always: object = {}) {
  return async (line: string, body?: unknown, own: object = {}): Promise<Answer> => {
    const [method = '', path] = line.split(' ')
    const { url, token } = server()
    const response = await checkedFetch(url + path, {
      method,
      headers: { authorization: `Bearer ${token}`, ...always, ...own },
      body: typeof body === 'string' ? body : JSON.stringify(body),
    })
    const isJson = response.headers.get('content-type')?.startsWith('application/json')
    return { status: response.status, body: await (isJson ? response.json() : response.text()) }
  }
}

export const ok = (body: unknown): Answer => ({ status: 200, body })

export function refusal(status: number, message: unknown): Answer {
  return { status, body: { error: { message } } }
}

export function signed(key: string, { lifeS = 60, fromS = -60, alg = 'HS256' } = {}) {
  const iat = Math.floor(Date.now() / 1000)
  const text = [
    { alg, typ: 'JWT' },
    { exp: iat + lifeS, iat, nbf: iat + fromS },
  ]
    .map(part => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  const signature = alg === 'none' ? '' : createHmac('sha256', key).update(text).digest('base64url')
  return { authorization: `Bearer ${text}.${signature}` }
}

export async function runBinary(fnd: Fnd, words: readonly string[], own: object = {}) {
  const env = { ...fnd.environment, FND_URL: fnd.url, FND_TOKEN: fnd.token, ...own }
  const child = Bun.spawn([binary, ...words], { env, stderr: 'pipe' })
  const [out, err] = await Promise.all([child.stdout.text(), child.stderr.text()])
  return { code: await child.exited, out, err }
}
