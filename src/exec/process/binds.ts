/**
 * Programs that listen on a port of their own, which others may have too: an instance beside them,
 * another function, the version before. A filter stops each `bind` of theirs to an address of the
 * network until fnd has carried it out itself, on a port that is free and on loopback alone. The
 * program goes on as if it had what it asked for. Needs Linux 5.6; without it the port is the
 * program's affair.
 */
import { ptr } from 'bun:ffi'
import { closeSync, openSync, readFileSync, readSync } from 'node:fs'
import { assert } from '../../errors.ts'
import { type Script, syscall } from './libc.ts'
import { addBindFilter } from './seccomp.ts'

/** What the child finds at these descriptors while it runs its script. */
const channelFd = 3
const listenerFd = 4

const closeOnExec = 0o2000000
const withoutWaiting = 0x40
const unixFamily = 1
const streamType = 1

const receive = 0xc050_2100
const answer = 0xc018_2101
const goOn = 1n

/** A pair of sockets by which the child hands over the descriptor that its filter gives. */
export function openChannel(): { readonly ownFd: number; readonly childFd: number } | undefined {
  const fds = new Int32Array(2)
  const result = syscall('socketpair', unixFamily, streamType | closeOnExec, 0, fds)
  const [ownFd = -1, childFd = -1] = fds
  return result < 0 ? undefined : { ownFd, childFd }
}

/** Comes when the child has no other descriptors left than its first three. */
export function addBindWatch(script: Script, childFd: number): void {
  script
    .maybe('dup3', childFd, channelFd, closeOnExec)
    .must('close_range', listenerFd, 0xffff_ffff, 0)
  addBindFilter(script)
  const control = Buffer.alloc(24)
  control.writeBigUInt64LE(20n, 0)
  control.writeInt32LE(1, 8)
  control.writeInt32LE(1, 12)
  control.writeInt32LE(listenerFd, 16)
  const at = (bytes: NodeJS.TypedArray) => script.addressOf(bytes)
  script.maybe('sendmsg', channelFd, messageOf(at(Buffer.alloc(1)), at(control), at), 0)
}

type AddressOf = (bytes: NodeJS.TypedArray) => number

/** `struct msghdr` with one byte and one control message. */
function messageOf(byte: number, control: number, at: AddressOf): BigUint64Array {
  const vector = BigUint64Array.from([BigInt(byte), 1n])
  return BigUint64Array.from([0n, 0n, BigInt(at(vector)), 1n, BigInt(control), 24n, 0n])
}

/** The descriptor that a child sent, or undefined: its kernel knows no such filters. */
export function receiveWatch(ownFd: number): number | undefined {
  const control = Buffer.alloc(24)
  const alive: NodeJS.TypedArray[] = []
  const at = (bytes: NodeJS.TypedArray) => {
    alive.push(bytes)
    return ptr(bytes)
  }
  const message = messageOf(at(Buffer.alloc(1)), at(control), at)
  const result = syscall('recvmsg', ownFd, message, withoutWaiting | 0x4000_0000)
  assert(alive.length > 0, 'the buffers outlive the call')
  return result === 1 && control.readBigUInt64LE(0) === 20n ? control.readInt32LE(16) : undefined
}

/** A program may ask as often as it likes, and gets this many answers at a time. */
const answersMax = 16
const askedOftenMs = 5
const askedSeldomMs = 50
const otherPortAfterMs = 30

export class BindWatch {
  /** The ports that were bound; first those that stand for `$PORT`. */
  readonly #ports: number[] = []
  readonly #wanted: number
  #wantedCount = 0
  #boundMs = 0
  readonly #fd: number
  #timer: ReturnType<typeof setInterval>

  constructor(fd: number, wanted: number) {
    this.#wanted = wanted
    this.#fd = fd
    this.#timer = setInterval(() => this.#look(), askedOftenMs)
  }

  /** Where calls may go. A server for metrics often starts just before the one on `$PORT`. */
  get ports(): readonly number[] {
    if (performance.now() - this.#boundMs >= otherPortAfterMs) return this.#ports
    return this.#ports.slice(0, this.#wantedCount)
  }

  /** The program is up; what it still binds can wait a little. */
  calm(): void {
    clearInterval(this.#timer)
    this.#timer = setInterval(() => this.#look(), askedSeldomMs)
    this.#timer.unref()
  }

  close(): void {
    clearInterval(this.#timer)
    closeSync(this.#fd)
  }

  #look(): void {
    for (let count = 0; count < answersMax && this.#isAsked(); count++) {
      const asked = Buffer.alloc(80)
      if (syscall('ioctl', this.#fd, receive, asked) < 0) return
      const isDone = this.#bind(asked)
      const reply = BigUint64Array.from([asked.readBigUInt64LE(0), 0n, isDone ? 0n : goOn << 32n])
      syscall('ioctl', this.#fd, answer, reply)
    }
  }

  #isAsked(): boolean {
    const poll = Int32Array.from([this.#fd, 1])
    const now = new BigUint64Array(2)
    return syscall('ppoll', poll, 1, now, 0, 0) === 1 && (poll[1] ?? 0) >> 16 === 1
  }

  /** False when the program's own call is to go on. */
  #bind(asked: Buffer): boolean {
    const thread = asked.readUInt32LE(8)
    const [socket, address, bytes] = [0, 1, 2].map(i => asked.readBigUInt64LE(32 + 8 * i))
    const name = memoryOf(thread, address ?? 0n, Number(bytes))
    const family = name?.readUInt16LE(0)
    const isNetwork = family === 2 || family === 10
    if (name === undefined || !isNetwork || name.readUInt16BE(2) === 0) return false
    const fd = takeSocket(thread, Number(socket))
    if (fd < 0) return false
    try {
      const port = isStream(fd) ? bindAnywhere(fd, family) : undefined
      if (port === undefined) return false
      const at = name.readUInt16BE(2) === this.#wanted ? this.#wantedCount++ : this.#ports.length
      this.#ports.splice(at, 0, port)
      this.#boundMs = performance.now()
      return true
    } finally {
      closeSync(fd)
    }
  }
}

function memoryOf(thread: number, address: bigint, bytes: number): Buffer | undefined {
  try {
    const fd = openSync(`/proc/${thread}/mem`, 'r')
    try {
      const text = Buffer.alloc(bytes)
      return readSync(fd, text, 0, bytes, address) === bytes ? text : undefined
    } finally {
      closeSync(fd)
    }
  } catch {
    // The process ended meanwhile, or fnd may not read it.
    return undefined
  }
}

/** The program's own socket, as a descriptor of fnd; negative when it cannot be had. */
function takeSocket(thread: number, socket: number): number {
  let pid = thread
  try {
    pid = Number(/^Tgid:\s*(\d+)/m.exec(readFileSync(`/proc/${thread}/status`, 'utf8'))?.[1])
  } catch {
    return -1
  }
  const process = syscall('pidfd_open', pid, 0)
  if (process < 0) return process
  const fd = syscall('pidfd_getfd', process, socket, 0)
  closeSync(process)
  return fd
}

function isStream(fd: number): boolean {
  const type = new Int32Array(1)
  const size = Int32Array.from([4])
  return syscall('getsockopt', fd, 1, 3, type, size) === 0 && type[0] === streamType
}

/** Binds to a free port of loopback, and says which. */
function bindAnywhere(fd: number, family: number): number | undefined {
  const v4 = [2, 0, 0, 0, 127, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0]
  const head = [10, 0, 0, 0, 0, 0, 0, 0]
  const mapped = [...head, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 127, 0, 0, 1, 0, 0, 0, 0]
  const address = Uint8Array.from(family === 2 ? v4 : mapped)
  // IPV6_V6ONLY would refuse the mapped address.
  if (family === 10) syscall('setsockopt', fd, 41, 26, new Int32Array(1), 4)
  if (syscall('bind', fd, address, address.length) < 0) return undefined
  const size = Int32Array.from([address.length])
  if (syscall('getsockname', fd, address, size) < 0) return undefined
  return Buffer.from(address).readUInt16BE(2)
}

/** Whether a socket listens on this port of the network that the process is in. */
export function isListening(pid: number, port: number): boolean {
  const end = `:${port.toString(16).toUpperCase().padStart(4, '0')}`
  return ['tcp', 'tcp6'].some(table => {
    try {
      const lines = readFileSync(`/proc/${pid}/net/${table}`, 'utf8').split('\n')
      return lines.some(line => {
        const [, local = '', , state] = line.trim().split(/\s+/)
        return state === '0A' && local.endsWith(end)
      })
    } catch {
      return false
    }
  })
}
