/** The input, and optionally the terminal, through which a person or a script drives a process. */
import { closeSync, constants, openSync, writeSync } from 'node:fs'
import {
  F_DUPFD_CLOEXEC,
  F_SETFL,
  O_CLOEXEC,
  TIOCGPTN,
  TIOCGPTPEER,
  TIOCSPTLCK,
  TIOCSWINSZ,
} from '../../linux/constants.ts'
import { makePipe, mustSyscall, syscall } from '../../linux/syscall.ts'

export interface WindowSize {
  readonly rows: number
  readonly columns: number
}

export type CommandInput = Pick<Stdio, 'write' | 'end' | 'resize'>

const terminalFlags = constants.O_RDWR | constants.O_NOCTTY | O_CLOEXEC
const retryMsMax = 50

/** `Bun.Terminal` does not fit: it hides its descriptors, and cannot pause reading. */
export class Stdio implements Disposable {
  /** The process's stdin. A terminal is also its stdout and stderr. */
  readonly childFd: number
  /** Undefined for a pipe. */
  readonly terminalPath: string | undefined
  #ownFd: number | undefined
  #hasChildFd = true

  /** A terminal if there is a size, otherwise a pipe. Throws a system error. */
  constructor(size: WindowSize | undefined) {
    if (size === undefined) {
      const { readFd, writeFd } = makePipe({ blocks: true })
      syscall('fcntl', writeFd, F_SETFL, constants.O_NONBLOCK)
      this.childFd = readFd
      this.#ownFd = writeFd
      return
    }
    const fd = openSync('/dev/ptmx', terminalFlags | constants.O_NONBLOCK)
    this.#ownFd = fd
    const number = new Uint32Array(1)
    try {
      mustSyscall('ioctl', fd, TIOCSPTLCK, number)
      mustSyscall('ioctl', fd, TIOCGPTN, number)
      this.childFd = mustSyscall('ioctl', fd, TIOCGPTPEER, terminalFlags)
    } catch (cause) {
      closeSync(fd)
      throw cause
    }
    this.terminalPath = `/dev/pts/${number[0]}`
    this.resize(size)
  }

  /** The terminal as an output pipe, of which the caller must close both ends. */
  openOutput(): { readonly readFd: number; readonly writeFd: number } {
    const copy = (fd: number) => mustSyscall('fcntl', fd, F_DUPFD_CLOEXEC, 0)
    using onFailure = new DisposableStack()
    const readFd = onFailure.adopt(copy(this.#ownFd ?? -1), closeSync)
    const writeFd = copy(this.childFd)
    onFailure.move()
    return { readFd, writeFd }
  }

  /** Must be called once the process has started, or a terminal's output would never end. */
  closeChildFd(): void {
    if (this.#hasChildFd) closeSync(this.childFd)
    this.#hasChildFd = false
  }

  resize({ rows, columns }: WindowSize): void {
    syscall('ioctl', this.#ownFd ?? -1, TIOCSWINSZ, Uint16Array.of(rows, columns, 0, 0))
  }

  /** Waits until the process has room for all bytes, or until `end`. */
  async write(bytes: Uint8Array): Promise<void> {
    for (let at = 0, retryMs = 0; at < bytes.length && this.#ownFd !== undefined;) {
      try {
        at += writeSync(this.#ownFd, bytes, at)
        retryMs = 0
      } catch (cause) {
        // A process that has closed its input is treated like one that does not read it.
        if (!['EAGAIN', 'EPIPE', 'EIO'].includes(Object(cause).code)) throw cause
        await Bun.sleep(retryMs)
        retryMs = Math.min(2 * retryMs + 1, retryMsMax)
      }
    }
  }

  end(): void {
    if (this.#ownFd !== undefined) closeSync(this.#ownFd)
    this.#ownFd = undefined
  }

  [Symbol.dispose](): void {
    this.closeChildFd()
    this.end()
  }
}
