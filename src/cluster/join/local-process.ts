/**
 * Identifies the local process at the other end of a TCP connection, for joins without a token. A
 * loopback address proves nothing: functions can reach the peer port too (isolation.md), and a
 * joining node is given the cluster's keys. A process is trusted if it runs as root or as this
 * node's user, in this node's namespaces, since it could read the data directory anyway. /proc
 * lists each socket's inode and the processes that have it open.
 */
import { readlinkSync } from 'node:fs'
import { readdir, readFile, stat } from 'node:fs/promises'
import { systemClock } from '../../base/time/clock.ts'
import { nextTurn } from '../../base/time/wait.ts'

/** Links are read on the event loop, because the thread pool would cost several times as much. */
const linksPerTurn = 200

export interface SocketEndpoints {
  readonly remoteAddress: string
  readonly remotePort: number
  readonly localAddress: string
  readonly localPort: number
}

/** Also false if the process cannot be identified. `endpoints` are as this node sees them. */
export async function isTrustedLocalProcess(endpoints: SocketEndpoints): Promise<boolean> {
  const tables = await Promise.all(['/proc/self/net/tcp', '/proc/self/net/tcp6'].map(readText))
  const inode = tables
    .map(table => inodeOf(table ?? '', endpoints))
    .find(found => found !== undefined)
  if (inode === undefined) return false
  const holders = await holdersOf(inode)
  if (holders.length === 0) return false
  const ours = await namespacesOf('self')
  const verdicts = await Promise.all(
    holders.map(async ({ pid, uid }) => {
      if (uid !== 0 && uid !== process.geteuid?.()) return false
      return ours !== undefined && (await namespacesOf(pid)) === ours
    }),
  )
  return verdicts.every(isTrusted => isTrusted)
}

/** Finds the inode of the other end's socket in /proc/net/tcp: our remote is its local. */
export function inodeOf(table: string, endpoints: SocketEndpoints): string | undefined {
  for (const line of table.split('\n').slice(1)) {
    const columns = line.trim().split(/\s+/)
    const local = socketAddress(columns[1] ?? '')
    const remote = socketAddress(columns[2] ?? '')
    if (local === undefined || remote === undefined) continue
    const isMatch =
      local.port === endpoints.remotePort &&
      remote.port === endpoints.localPort &&
      local.address === toHexAddress(endpoints.remoteAddress) &&
      remote.address === toHexAddress(endpoints.localAddress)
    // Inode 0 means that no process has the socket open any more.
    if (isMatch && columns[9] !== '0') return columns[9]
  }
  return undefined
}

/** Formats an address as the hex digits of its IPv6 form; IPv4 is mapped to `::ffff:`. */
function toHexAddress(address: string): string {
  const v4 = /^(?:::ffff:)?(\d+)\.(\d+)\.(\d+)\.(\d+)$/i.exec(address)
  const hex = (text: string, digits: number) => text.padStart(digits, '0').toLowerCase()
  if (v4 !== null) {
    const bytes = v4.slice(1).map(part => hex(Number(part).toString(16), 2))
    return `${'0'.repeat(20)}ffff${bytes.join('')}`
  }
  const [head = '', tail] = address.replace(/%.*$/, '').split('::')
  const words = (text: string) => (text === '' ? [] : text.split(':').map(word => hex(word, 4)))
  const [first, last] = [words(head), words(tail ?? '')]
  const zeros = Math.max(8 - first.length - last.length, 0)
  return [...first, ...Array.from({ length: zeros }, () => '0000'), ...last].join('')
}

/** Parses an address such as `0100007F:1F90`, whose 4-byte words are little-endian. */
function socketAddress(text: string) {
  const [hex = '', port = ''] = text.split(':')
  const words = hex.match(/.{8}/g) ?? []
  if (words.length !== 1 && words.length !== 4) return undefined
  const address = words.map(word => (word.match(/../g) ?? []).reverse().join('')).join('')
  const full = words.length === 1 ? `${'0'.repeat(20)}ffff${address}` : address
  return { address: full.toLowerCase(), port: Number.parseInt(port, 16) }
}

interface Holder {
  readonly pid: string
  readonly uid: number
}

async function holdersOf(inode: string): Promise<Holder[]> {
  const wanted = `socket:[${inode}]`
  const holders: Holder[] = []
  let links = 0
  for (const pid of await list('/proc')) {
    if (!/^\d+$/.test(pid)) continue
    for (const fd of await list(`/proc/${pid}/fd`)) {
      if (++links % linksPerTurn === 0) await nextTurn(systemClock)
      if ((await linkTarget(`/proc/${pid}/fd/${fd}`)) !== wanted) continue
      const owner = await ignoreSystemError(stat(`/proc/${pid}`))
      if (owner !== undefined) holders.push({ pid, uid: owner.uid })
      break
    }
  }
  return holders
}

/** A container or a function has other namespaces than this node. */
async function namespacesOf(pid: string): Promise<string | undefined> {
  const names = await Promise.all(
    ['pid', 'user'].map(name => linkTarget(`/proc/${pid}/ns/${name}`)),
  )
  return names.includes(undefined) ? undefined : names.join(' ')
}

async function readText(path: string): Promise<string | undefined> {
  return await ignoreSystemError(readFile(path, 'utf8'))
}

async function list(path: string): Promise<readonly string[]> {
  return (await ignoreSystemError(readdir(path))) ?? []
}

async function linkTarget(path: string): Promise<string | undefined> {
  return await ignoreSystemError(Promise.try(() => readlinkSync(path)))
}

/** Ignores system errors: processes exit during the scan, access is denied, descriptors run out. */
async function ignoreSystemError<T>(promise: Promise<T>): Promise<T | undefined> {
  try {
    return await promise
  } catch (cause) {
    if (cause instanceof Error && 'code' in cause) return undefined
    throw cause
  }
}
