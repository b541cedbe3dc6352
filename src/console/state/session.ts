/** Signing in and out. The token is kept for this tab, and handed to other tabs that ask. */
import { effect, signal } from '@preact/signals'
import type { WireIdentity } from '../../wire/operations/access.ts'
import { api, errorOf, rejection, request, token } from './api.ts'
import { readLocation } from './location.ts'
import { showToast, toasts } from './toasts.ts'

export const identity = signal<WireIdentity | undefined>(undefined)
export const isStarting = signal(true)
/** Why the last attempt to sign in failed, or the session ended. */
export const problem = signal('')

/** One origin may have the consoles of several clusters, under different prefixes. */
const key = `fnd-token ${location.pathname}`
const channel = new BroadcastChannel(key)

const retryMs = 3000
/** Repeats a sign-in that has failed because of an outage. */
let retryTimer: ReturnType<typeof setTimeout> | undefined

const explanations: Readonly<Record<string, string>> = {
  'token-unconfirmed':
    'This node has no contact with a leader, so it cannot confirm this token. ' +
    'The admin token still works.',
  unauthorized: 'This token is not valid for this server.',
}

/** Decides only what is offered. The server checks every request. */
export function can(role: 'deploy' | 'admin'): boolean {
  return identity.value?.role === role || identity.value?.role === 'admin'
}

export async function signIn(given: string | undefined): Promise<void> {
  clearTimeout(retryTimer)
  if (given !== undefined && !/^[!-~]+$/.test(given)) {
    problem.value = 'This is not a token. Paste it without spaces or other text.'
    return
  }
  token.value = given
  try {
    const found = await request(api('GET /fnd/v1/whoami'))
    if (token.peek() !== given) return
    if (found.role === 'invoke') return forget('This token can only make calls.')
    if (given !== undefined) sessionStorage.setItem(key, given)
    rejection.value = undefined
    identity.value = found
    problem.value = ''
  } catch (cause) {
    const { status, code, message } = errorOf(cause)
    if (token.peek() !== given || (given === undefined && status === 401)) return
    if (status === 401) sessionStorage.removeItem(key)
    problem.value = explanations[code] ?? message
    if (status === 0 || status >= 500) retryTimer = setTimeout(() => void signIn(given), retryMs)
  }
}

function forget(reason = ''): void {
  clearTimeout(retryTimer)
  toasts.value = []
  sessionStorage.removeItem(key)
  identity.value = undefined
  token.value = undefined
  problem.value = reason
}

export function signOut(): void {
  channel.postMessage({ ended: token.peek() })
  forget()
}

/** A link that fails leaves the tab with the session that it had. */
async function redeem(code: string): Promise<void> {
  clearTimeout(retryTimer)
  token.value = undefined
  identity.value = undefined
  try {
    await signIn((await request(api('POST /fnd/v1/sessions', { body: { code } }))).token)
  } catch (cause) {
    const { status, message } = errorOf(cause)
    const reason = status === 401 ? 'This link was used or has expired.' : message
    const stored = sessionStorage.getItem(key)
    if (stored !== null) await signIn(stored)
    if (identity.peek()) showToast(`${reason} You are still signed in.`, { stays: true })
    else problem.value = status === 401 ? `${reason} Run fnd console again.` : reason
  }
}

export async function startSession(): Promise<void> {
  const code = readLocation()
  addEventListener('hashchange', () => {
    const code = readLocation()
    if (code !== undefined) void redeem(code)
  })
  effect(() => {
    if (rejection.value && identity.peek()) forget('Your session has ended. Sign in again.')
  })
  let isAsking = false
  channel.onmessage = ({ data }) => {
    const own = identity.peek() && token.peek()
    if (own && data.asks) channel.postMessage({ offered: own })
    if (own && data.ended === own) forget()
    if (!isAsking || identity.peek() || typeof data.offered !== 'string') return
    isAsking = false
    void signIn(data.offered)
  }
  const stored = sessionStorage.getItem(key) ?? undefined
  await (code === undefined ? signIn(stored) : redeem(code))
  isAsking = code === undefined && stored === undefined && identity.peek() === undefined
  if (isAsking) channel.postMessage({ asks: true })
  isStarting.value = false
}
