/** Finds listening sockets in the kernel's tables. */
import {
  closeSync,
  existsSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  readSync,
} from 'node:fs'
import { contains, type Subnet } from '../../../base/parse/subnet.ts'
import { readLocalRanges } from '../../../linux/routes.ts'

const listenState = ' 0A '
/** 127.x.x.x, the same as an IPv6 address, and ::1. Each word has the host's byte order. */
const loopback = /^(?:(?:0{16}FFFF0000)?.{6}7F|0{24}01000000)$/
/** An IPv4 address other than 0.0.0.0. */
const oneIpv4Address = /^(?:0{16}FFFF0000)?(?!0{8})(.{8})$/

/** Whether a socket listens on this port in the network namespace of the process. */
export function isListening(pid: number, port: number): boolean {
  return readListeners(pid).some(listener => listener.port === port)
}

/** The ports on which these processes listen. */
export function listeningPorts(pids: readonly number[]): number[] {
  const open = pids.flatMap(pid => {
    const fds = unlessGone(() => readdirSync(`/proc/${pid}/fd`))
    return fds.flatMap(fd => unlessGone(() => [readlinkSync(`/proc/${pid}/fd/${fd}`)]))
  })
  const own = readListeners(pids[0] ?? 0).filter(({ inode }) => open.includes(`socket:[${inode}]`))
  return own.map(({ port }) => port)
}

/** The ports of the calling thread's network namespace that can be reached from outside it. */
export function reachablePorts(): number[] {
  return listeners('thread-self').flatMap(({ port, isLoopback }) => (isLoopback ? [] : port))
}

/**
 * All listeners in the network namespace of the process. In a container, fnd routes a subnet to
 * loopback and listens there for the other services, so that subnet counts as loopback too.
 */
export function listeners(pid: number | 'thread-self'): { port: number; isLoopback: boolean }[] {
  let ranges: readonly Subnet[] | undefined
  const isLoopback = (host: string): boolean => {
    if (loopback.test(host)) return true
    const [, word] = oneIpv4Address.exec(host) ?? []
    if (word === undefined) return false
    const address = Buffer.from(word, 'hex').reverse().join('.')
    ranges ??= readLocalRanges(pid)
    return ranges.some(range => contains(range, address))
  }
  return readListeners(pid).map(({ host, port }) => ({ port, isLoopback: isLoopback(host) }))
}

interface Row {
  /** In hexadecimal. */
  readonly host: string
  readonly port: number
  readonly uid: number
  readonly inode: string
}

function readListeners(pid: number | 'thread-self'): Row[] {
  return ['tcp', 'tcp6'].flatMap(table => {
    const lines = unlessGone(() => readListenerLines(`/proc/${pid}/net/${table}`))
    return lines.map(parseLine)
  })
}

/**
 * The TCP listeners and the UDP sockets of the calling thread's network namespace. Throws a system
 * error instead of leaving any out.
 */
export function receivingSockets(): { protocol: string; port: number; inode: string }[] {
  return ['tcp', 'tcp6', 'udp', 'udp6'].flatMap(table =>
    readOwnTable(table).map(row => ({ ...row, protocol: table.slice(0, 3) })),
  )
}

/** The UDP sockets that receive at all addresses. `connect` gives a socket a single address. */
export function openDatagramSockets(): (Row & { readonly hosts: readonly string[] })[] {
  return Object.entries({ udp: ['0.0.0.0'], udp6: ['::', '0.0.0.0'] }).flatMap(([table, hosts]) =>
    readOwnTable(table).flatMap(row => (/^0+$/.test(row.host) ? { ...row, hosts } : [])),
  )
}

function readOwnTable(table: string): Row[] {
  const path = `/proc/thread-self/net/${table}`
  // A kernel without IPv6 lacks two of the tables.
  if (!existsSync(path)) return []
  if (table.startsWith('tcp')) return readListenerLines(path).map(parseLine)
  return readFileSync(path, 'latin1').split('\n').slice(1, -1).map(parseLine)
}

function parseLine(line: string): Row {
  const fields = line.trim().split(/\s+/)
  const [host = '', port = ''] = fields[1]?.split(':') ?? []
  return { host, port: Number.parseInt(port, 16), uid: Number(fields[7]), inode: fields[9] ?? '' }
}

/** Listeners come first. The rest has a line for each connection, and can take 100 ms to read. */
function readListenerLines(path: string): string[] {
  const fd = openSync(path, 'r')
  try {
    const page = Buffer.allocUnsafe(4096)
    let text = ''
    for (;;) {
      const length = readSync(fd, page)
      text += page.toString('latin1', 0, length)
      const lines = text.split('\n').slice(1, -1)
      const listening = lines.filter(line => line.includes(listenState))
      if (length === 0 || listening.length < lines.length) return listening
    }
  } finally {
    closeSync(fd)
  }
}

function unlessGone<T>(read: () => T[]): T[] {
  try {
    return read()
  } catch {
    return []
  }
}
