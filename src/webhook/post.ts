/** Sends one message. */
import { unescape as percentDecode } from 'node:querystring'
import { trustSystemCas } from '../base/system-cas.ts'
import type { Message } from './message.ts'

const timeoutMs = 10_000

/** Returns why it failed. The texts of errors and responses may quote the URL, and are not used. */
export async function post(
  address: string,
  message: Message,
  closing: AbortSignal,
): Promise<string | undefined> {
  const timeout = AbortSignal.timeout(timeoutMs)
  try {
    const { origin, pathname, search, username, password } = new URL(address)
    const headers = new Headers({ 'content-type': 'application/json', 'user-agent': 'fnd' })
    if (username !== '' || password !== '') {
      const login = Buffer.from(percentDecode(`${username}:${password}`))
      headers.set('authorization', `Basic ${login.toBase64()}`)
    }
    if (origin.startsWith('https:')) await trustSystemCas()
    const response = await fetch(origin + pathname + search, {
      method: 'POST',
      headers,
      body: JSON.stringify(message),
      redirect: 'manual',
      keepalive: false,
      signal: AbortSignal.any([closing, timeout]),
    })
    await response.body?.cancel()
    return response.ok ? undefined : `the receiver responded with status ${response.status}`
  } catch (cause) {
    if (timeout.aborted) return `the receiver did not respond within ${timeoutMs / 1000} s`
    return `the receiver cannot be reached (${Object(cause).code ?? Object(cause).name})`
  }
}
