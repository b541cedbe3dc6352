/** Finds out whether a port accepts connections, and whether it speaks HTTP. */
import { connect } from 'node:net'
import { systemClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import type { TcpAddress } from '../../http/client/client.ts'

/** `closed` and `silent` prove nothing, because a web server that is starting does both too. */
export type Reaction = 'http' | 'other' | 'closed' | 'silent' | 'refused'

const connectMsMax = 1000
const secondRequestAfterMs = 1000
const httpPrefix = 'HTTP/'

export async function accepts(address: TcpAddress | undefined): Promise<boolean> {
  if (address === undefined) return false
  const { hostname: host, port } = address
  return new Promise(resolve => {
    const socket = connect({ host, port, timeout: connectMsMax }, () => {
      resolve(true)
      // Closing with an unread greeting would reset the connection, which crashes some servers.
      socket.resume().end()
    })
    for (const event of ['timeout', 'error']) socket.on(event, () => socket.destroy())
    socket.on('close', () => resolve(false))
  })
}

/**
 * Probes with `HEAD`, because MongoDB responds to a `GET` in HTTP. The second request lacks a host,
 * so a proxy refuses it without waiting for the app behind it, and Redis responds instead of
 * closing.
 */
export async function findProtocol(
  address: TcpAddress,
  host: string,
  signal: AbortSignal,
): Promise<Reaction> {
  const ended = new AbortController()
  using _ = { [Symbol.dispose]: () => ended.abort() }
  const send = (headers: string): Promise<Reaction> =>
    reactionTo(
      address,
      `HEAD / HTTP/1.1\r\n${headers}\r\n`,
      AbortSignal.any([signal, ended.signal]),
    )
  const first = send(`host: ${host}\r\nuser-agent: fnd-check\r\nconnection: close\r\n`)
  const early = await withTimeout(systemClock, first, secondRequestAfterMs)
  if (early !== undefined && early !== 'closed') return early
  const second = send('').then(one => (one === 'http' || one === 'other' ? one : first))
  return await (early === 'closed' ? second : Promise.race([first, second]))
}

function reactionTo(address: TcpAddress, request: string, signal: AbortSignal): Promise<Reaction> {
  if (signal.aborted) return Promise.resolve('silent')
  return new Promise(resolve => {
    let received = ''
    let atClose: Reaction = 'refused'
    const socket = connect({ host: address.hostname, port: address.port }, () => {
      atClose = 'closed'
      socket.write(request)
    })
    signal.addEventListener('abort', () => {
      resolve('silent')
      socket.end()
      // A server may log or crash if the rest of its response meets a reset.
      setTimeout(() => socket.destroy(), connectMsMax).unref()
    })
    socket.on('data', chunk => {
      received = (received + chunk.toString('latin1')).slice(0, httpPrefix.length)
      if (received === httpPrefix) resolve('http')
      else if (!httpPrefix.startsWith(received)) resolve('other')
    })
    for (const event of ['error', 'end', 'close']) socket.on(event, () => resolve(atClose))
  })
}
