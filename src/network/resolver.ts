/**
 * Stands in for Docker's DNS server in a container. Proxies such as nginx do not read /etc/hosts at
 * run time, so their configurations name its address. It serves only IPv4 addresses, over UDP.
 */
import { resolve4 } from 'node:dns/promises'
import { contain } from '../base/faults.ts'
import { isSystemError } from '../linux/errors.ts'
import { addressBytes } from '../linux/nftables/messages.ts'
import { resolverAddress } from './container-rules.ts'

export interface NameSources {
  readonly own: (name: string) => string | undefined
  /** Rejects with an error that has the `code` of `node:dns`. */
  readonly outside: (name: string) => Promise<string[]>
}

const listener = { hostname: resolverAddress.host, port: resolverAddress.listenerPort }
const headerBytes = 12
const nameBytesMax = 255
const typeA = 1
const codes = { ok: 0, failure: 2, noSuchName: 3 }
/** The header flags of a response to a recursive query. */
const responseFlags = 0x8180
/**
 * The start of an answer record: a pointer to the question's name, type A, class IN, a TTL of 10 s,
 * and a data length of four bytes.
 */
const recordHead = Uint8Array.of(0xc0, headerBytes, 0, typeA, 0, 1, 0, 0, 0, 10, 0, 4)
/** This many records fit into a response of 512 bytes beside the longest name. */
const recordsMax = 15
/** Further queries are dropped, and clients repeat them. */
const pendingMax = 64
const unit = { operation: 'resolving a name for a container' }

/**
 * Binds in the calling thread's network namespace, whose table must redirect the queries. Without
 * `hasOutbound`, other names do not exist, because a query for one would carry data outside.
 */
export function openResolver(own: NameSources['own'], hasOutbound = true): Disposable {
  const outside = hasOutbound ? resolve4 : () => Promise.reject({ code: 'ENOTFOUND' })
  let pending = 0
  const data = (socket: Bun.udp.Socket<'buffer'>, query: Buffer, port: number, host: string) =>
    contain(unit, async () => {
      if (pending >= pendingMax) return
      pending += 1
      try {
        const response = await respondTo(query, { own, outside })
        if (response !== undefined && !socket.closed) socket.send(response, port, host)
      } catch (cause) {
        ignoreSystemError(cause)
      } finally {
        pending -= 1
      }
    })
  // Errors are ignored: a client that has left causes one, and a process in an adopted container
  // may have bound the port itself.
  const socket = { data, error: () => undefined }
  const opened = Promise.try(() => Bun.udpSocket({ ...listener, socket })).catch(ignoreSystemError)
  return { [Symbol.dispose]: () => contain(unit, async () => (await opened)?.close()) }
}

function ignoreSystemError(cause: unknown): undefined {
  if (!isSystemError(cause)) throw cause
}

/** Returns undefined unless `query` is a standard query with one question. */
export async function respondTo(query: Buffer, sources: NameSources): Promise<Buffer | undefined> {
  if (query.length < headerBytes || query.readUInt8(2) >> 3 !== 0 || query.readUInt16BE(4) !== 1)
    return undefined
  const labels: string[] = []
  let at = headerBytes
  for (let length = query[at]; length; length = query[at]) {
    labels.push(query.toString('latin1', at + 1, at + 1 + length))
    at += 1 + length
  }
  // The question ends with the name's final zero, the type and the class.
  const end = at + 5
  if (end > query.length || at - headerBytes >= nameBytesMax) return undefined
  const head = Buffer.from(query.subarray(0, end)).fill(0, 6, headerBytes)
  const name = labels.join('.').toLowerCase()
  const [code, all] =
    query.readUInt16BE(at + 1) === typeA ? await lookUp(name, sources) : [codes.ok, []]
  const addresses = all.slice(0, recordsMax)
  head.writeUInt16BE(responseFlags | code, 2)
  head.writeUInt16BE(addresses.length, 6)
  return Buffer.concat([head, ...addresses.flatMap(one => [recordHead, addressBytes(one)])])
}

async function lookUp(name: string, sources: NameSources): Promise<[code: number, string[]]> {
  const own = sources.own(name)
  if (own !== undefined) return [codes.ok, [own]]
  if (!/^[\w-]+(?:\.[\w-]+)+$/.test(name)) return [codes.noSuchName, []]
  return sources.outside(name).then(
    addresses => [codes.ok, addresses],
    ({ code }) => [['ENOTFOUND', 'ENODATA'].includes(code) ? codes.noSuchName : codes.failure, []],
  )
}
