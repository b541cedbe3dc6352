/** The TCP socket of a client or of an instance, as one side of a relayed connection. */

import type { Socket, SocketHandler } from 'bun'
import { Claim, type Holder } from '../base/buffers.ts'
import { reportFault } from '../base/faults.ts'
import type { Address } from '../base/parse/address.ts'
import { backoffMs } from '../base/time/backoff.ts'
import { hasClientLeft } from './departure.ts'
import type { Side } from './side.ts'
import { hasReceivedFin, hasUnacknowledged, setResetOnClose } from './tcp-state.ts'
import type { Turns } from './turns.ts'

/**
 * Once the other side is gone, a socket is reset if it takes none of its last bytes for this long.
 */
const lingerMs = 60_000
/**
 * Replaces `lingerMs` if the data was cut off anyway. A program that is not reading must not go on
 * writing to a connection that has failed.
 */
const abortLingerMs = 1000
/** No event reports an acknowledgement, so a socket that is about to reset polls for it. */
const ackPollMs = { min: 2, max: 250 }
/** Up to this much is read from a waiting client, so that its disconnect is noticed. */
const earlyBytesMax = 16 * 1024

export class SocketSide implements Side, Holder {
  /** Called once. */
  onClosed: (() => void) | undefined
  isClosed = false
  receivedBytes = 0
  sentBytes = 0
  /** Called when the connection is reset because its unsent bytes do not fit the buffers. */
  onShed: (() => void) | undefined
  readonly #claim = new Claim(this)
  readonly #socket: Socket<SocketSide>
  readonly #turns: Turns
  readonly #unsent: Buffer[] = []
  /** What arrived before `attach`. */
  #early = Buffer.alloc(0)
  #other: Side | undefined
  #output: 'open' | 'ending' | 'ended' = 'open'
  #hasInputEnded = false
  #isWaiting = false
  /** Only a client on this machine can be probed for having left. */
  #isLocal = true
  #isOtherFull = false
  #isYielding = false
  #isPaused = false
  /** How the socket closes after its last bytes. Set once the other side is gone. */
  #closing: 'in-order' | 'with-reset' | undefined
  /** Whether the connection was reset or has timed out, so that the other side must be aborted. */
  #hasFailed = false
  /** Set if Bun will report an end of the input that the other end has never sent. */
  #isInputCutOff = false
  /** Set while a closing socket has bytes left to send. */
  #linger: Timer | undefined
  #ackPoll: Timer | undefined

  /** Binds synchronously, in the calling thread's network namespace. Throws if that fails. */
  static listen(
    address: Address,
    turns: Turns,
    accept: (side: SocketSide) => void,
  ): Disposable & { readonly port: number; readonly hasClients: () => boolean } {
    let clients = 0
    const socket = SocketSide.#handlers(turns, side => {
      clients += 1
      accept(side)
    })
    socket.close = ({ data: side }, error) => {
      if (!side.isClosed) clients -= 1
      side.#onClose(error)
    }
    const options = { hostname: address.host, port: address.port, reusePort: address.port !== 0 }
    const listener = Bun.listen({ ...options, allowHalfOpen: true, socket })
    return {
      port: listener.port,
      hasClients: () => clients > 0,
      [Symbol.dispose]: () => listener.stop(),
    }
  }

  /** Undefined if the connection fails. */
  static connect({ host, port }: Address, turns: Turns): Promise<SocketSide | undefined> {
    return new Promise(resolve => {
      const socket = SocketSide.#handlers(turns, resolve)
      Bun.connect({ hostname: host, port, allowHalfOpen: true, socket }).catch(() =>
        resolve(undefined),
      )
    })
  }

  /** Takes over a connection of a published port. `header` precedes what the client sends. */
  static adopt(fd: number, turns: Turns, header?: Buffer): Promise<SocketSide | undefined> {
    return new Promise(resolve => {
      const socket = SocketSide.#handlers(turns, side => {
        side.#isLocal = false
        if (header !== undefined) side.#early = Buffer.from(header)
        resolve(side)
      })
      // Bun's types lack `fd`.
      const options = { fd, allowHalfOpen: true, socket } as unknown as Bun.UnixSocketOptions
      Bun.connect(options).catch(() => resolve(undefined))
    })
  }

  static #handlers(turns: Turns, onOpen: (side: SocketSide) => void): SocketHandler<SocketSide> {
    return {
      open: socket => {
        socket.setNoDelay(true)
        socket.data = new SocketSide(socket, turns)
        onOpen(socket.data)
      },
      data: (socket, bytes) => socket.data.#receive(bytes),
      drain: socket => socket.data.#flush(),
      end: socket => socket.data.#onInputEnded(),
      close: (socket, error) => socket.data.#onClose(error),
      error: (socket, error) => {
        reportFault(error, { operation: 'relaying a private port' })
        if (socket.data === undefined) socket.terminate()
        else socket.data.reset()
      },
    }
  }

  private constructor(socket: Socket<SocketSide>, turns: Turns) {
    this.#socket = socket
    this.#turns = turns
    // If fnd dies, the kernel's usual FIN would make half a transfer look complete.
    setResetOnClose(this.fd, true)
  }

  get fd(): number {
    // Bun's types lack `fd`.
    return (this.#socket as unknown as { fd: number }).fd
  }

  /**
   * Marks a client that has to wait for an instance. If the client leaves before `attach`, its data
   * is dropped, because the client considers that request failed and may send it again.
   */
  markWaiting(): void {
    if (this.#isWaiting || !this.#isLocal) return
    this.#isWaiting = true
    if (this.#hasInputEnded) this.#dropIfLeft()
  }

  attach(other: Side): void {
    if (this.#isWaiting) this.#dropIfLeft()
    this.#isWaiting = false
    const early = this.#early
    this.#other = other
    this.#early = Buffer.alloc(0)
    if (this.#unsent.length > 0) other.pause()
    if (early.length > 0) other.write(early)
    if (this.#hasInputEnded) other.end()
    if (this.isClosed) this.#closeOther()
    this.#updateReading()
  }

  write(bytes: Buffer): void {
    if (this.#output !== 'open') return
    const sent = this.#unsent.length > 0 ? 0 : this.#socket.write(bytes)
    if (sent < 0) return this.#onWriteFailed()
    this.sentBytes += sent
    if (sent === bytes.length) return
    // The bytes may be a view of a peer's chunk, which is freed after this call.
    this.#unsent.push(Buffer.from(bytes.subarray(sent)))
    this.#other?.pause()
    this.#claim.resize(this.#claim.bytes + bytes.length - sent)
  }

  end(): void {
    if (this.#output !== 'open' || this.#closing !== undefined) return
    this.#output = 'ending'
    this.#flush()
  }

  close(): void {
    this.#beginClosing('in-order', lingerMs)
  }

  abort(): void {
    this.#beginClosing('with-reset', this.#output === 'open' ? abortLingerMs : lingerMs)
  }

  /** Drops what is unsent, and aborts the other side too. */
  reset(): void {
    if (this.isClosed) return
    this.#hasFailed = true
    this.#socket.terminate()
  }

  chargeTo(appId: string): void {
    this.#claim.moveTo(appId)
  }

  shed(): void {
    this.onShed?.()
    this.#dropOutput()
    this.reset()
  }

  pause(): void {
    this.#isOtherFull = true
    this.#updateReading()
  }

  resume(): void {
    this.#isOtherFull = false
    this.#updateReading()
  }

  #beginClosing(how: 'in-order' | 'with-reset', stalledMsMax: number): void {
    if (this.isClosed || this.#closing !== undefined) return
    this.#closing = how
    // Reading resumes, because a program that is blocked in a write would never read the rest.
    this.resume()
    this.#flush()
    if (!this.isClosed) this.#linger = setTimeout(() => this.reset(), stalledMsMax).unref()
  }

  /** A reset discards what the kernel has not delivered, such as a server's last error message. */
  #resetWhenDelivered(round = 1): void {
    if (!hasUnacknowledged(this.fd)) return this.reset()
    const pauseMs = backoffMs(round, ackPollMs.min, ackPollMs.max)
    clearTimeout(this.#ackPoll)
    this.#ackPoll = setTimeout(() => this.#resetWhenDelivered(round + 1), pauseMs).unref()
  }

  #dropIfLeft(): void {
    if (!this.isClosed && !hasClientLeft(this.fd, this.#isPaused)) return
    this.#early = Buffer.alloc(0)
    // The server has seen nothing of this client, so it needs no reset.
    this.#socket.terminate()
  }

  #receive(bytes: Buffer): void {
    this.receivedBytes += bytes.length
    if (!this.#isYielding) this.#isYielding = this.#turns.mustYield(bytes.length, this.#endYield)
    if (this.#other === undefined) this.#early = Buffer.concat([this.#early, bytes])
    else this.#other.write(bytes)
    this.#updateReading()
  }

  readonly #endYield = (): void => {
    this.#isYielding = false
    this.#updateReading()
  }

  #updateReading(): void {
    const isFull = this.#isOtherFull || this.#isYielding || this.#early.length > earlyBytesMax
    const mustPause = isFull && !this.#hasFailed
    if (mustPause === this.#isPaused || this.isClosed || this.#hasInputEnded) return
    this.#isPaused = mustPause
    if (mustPause) this.#socket.pause()
    else this.#socket.resume()
  }

  #flush(): void {
    for (let bytes = this.#unsent.shift(); bytes !== undefined; bytes = this.#unsent.shift()) {
      const sent = this.#socket.write(bytes)
      if (sent < 0) return this.#onWriteFailed()
      this.sentBytes += sent
      if (sent > 0) this.#linger?.refresh()
      if (sent < bytes.length) return void this.#unsent.unshift(bytes.subarray(sent))
    }
    this.#claim.resize(0)
    const isDone = this.#output !== 'open' && this.#hasInputEnded
    if (isDone || this.#closing === 'in-order') return this.#closeInOrder()
    if (this.#output === 'ending') {
      this.#output = 'ended'
      // Bun closes the socket at the other end's FIN, when the kernel may still be sending.
      setResetOnClose(this.fd, false)
      this.#socket.shutdown()
    }
    if (this.#closing === 'with-reset') this.#resetWhenDelivered()
    else this.#other?.resume()
  }

  #closeInOrder(): void {
    if (this.isClosed) return
    setResetOnClose(this.fd, false)
    this.#socket.close()
  }

  /**
   * The kernel reports an error only once. After a write has taken it, Bun 1.5 reads the remaining
   * input, and then reports an orderly end.
   */
  #onWriteFailed(): void {
    this.#hasFailed = true
    this.#isInputCutOff = !hasReceivedFin(this.fd, this.receivedBytes)
    this.#dropOutput()
    // A paused socket would not get to that end.
    this.#updateReading()
  }

  #dropOutput(): void {
    this.#output = 'ended'
    this.#unsent.length = 0
    this.#claim.resize(0)
  }

  #onInputEnded(): void {
    if (this.#isInputCutOff) return this.reset()
    if (this.#hasInputEnded) return
    this.#hasInputEnded = true
    if (this.#isWaiting) return this.#dropIfLeft()
    this.#other?.end()
    if (this.#output === 'ended') this.#closeInOrder()
  }

  #onClose(error: Error | undefined): void {
    if (this.isClosed) return
    this.isClosed = true
    if (error) this.#hasFailed = true
    this.#dropOutput()
    clearTimeout(this.#linger)
    clearTimeout(this.#ackPoll)
    this.#closeOther()
    this.onClosed?.()
  }

  #closeOther(): void {
    if (this.#hasFailed) this.#other?.abort('reset')
    else this.#other?.close()
  }
}
