/** Asks the kernel about a TCP connection, and sets what Bun's sockets have no method for. */
import * as c from '../linux/constants.ts'
import { syscall } from '../linux/syscall.ts'

/** Where `struct tcp_info` has its fields. */
const at = { state: 0, lastDataReceivedMs: 52, lastAckReceivedMs: 56, bytesReceived: 128 }
const info = Buffer.alloc(at.bytesReceived + 8)
const infoLength = new Int32Array(1)
const queued = new Int32Array(1)
/** Two values of `struct linger`. */
const [abortive, orderly] = [Int32Array.of(1, 0), Int32Array.of(0, 0)]

/** Chooses between a reset and a FIN for when the descriptor is closed, also by fnd's death. */
export function setResetOnClose(fd: number, isOn: boolean): void {
  syscall('setsockopt', fd, c.SOL_SOCKET, c.SO_LINGER, isOn ? abortive : orderly, 8)
}

/** Whether the kernel still has bytes, or a FIN, that the other end has not acknowledged. */
export function hasUnacknowledged(fd: number): boolean {
  return queuedBytesOf(fd, c.SIOCOUTQ) > 0
}

/** Whether a FIN has arrived, also behind unread data. The kernel counts it as one more byte. */
export function hasReceivedFin(fd: number, readBytes: number): boolean {
  const received = Number(readInfo(fd).readBigUInt64LE(at.bytesReceived))
  return received > readBytes + queuedBytesOf(fd, c.FIONREAD)
}

/** The time since the last packet of the other end. 0 once the connection is over. */
export function silenceMsOf(fd: number): number {
  if (readInfo(fd).readUInt8(at.state) === c.TCP_CLOSE) return 0
  return Math.min(info.readUInt32LE(at.lastDataReceivedMs), info.readUInt32LE(at.lastAckReceivedMs))
}

/** Bounds the pause between retransmissions and window probes. Needs Linux 6.15. */
export function limitProbePause(fd: number, pauseMsMax: number): void {
  syscall('setsockopt', fd, c.IPPROTO_TCP, c.TCP_RTO_MAX_MS, Int32Array.of(pauseMsMax), 4)
}

function readInfo(fd: number): Buffer {
  infoLength[0] = info.length
  syscall('getsockopt', fd, c.IPPROTO_TCP, c.TCP_INFO, info.fill(0), infoLength)
  return info
}

function queuedBytesOf(fd: number, request: number): number {
  return syscall('ioctl', fd, request, queued) < 0 ? 0 : (queued[0] ?? 0)
}
