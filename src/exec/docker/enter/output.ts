/**
 * Reads the output of an exec with backpressure. Two seconds after the process has exited, Docker
 * discards what it has not sent yet, and still reports exit code 0. Docker also handles no other
 * event of the container until its last write is read. So the rest is read into memory as soon as
 * the process may be gone, however slow the receiver is.
 */
import type { Duplex } from 'node:stream'
import type { OutputReceiver } from '../../process/child.ts'
import { Frames } from '../daemon/frames.ts'

export type ProcessState = 'running' | 'exited' | 'unknown'
type Piece = Parameters<OutputReceiver>

const runningBytesMax = 256 * 1024
/** The daemon holds up to 1 MB of each stream, and the pipes and the socket hold less. */
const exitedBytesMax = 8 * 2 ** 20
const exitPollMs = 100

export class ExecOutput {
  /** Resolves when the daemon has closed the stream. */
  readonly closed: Promise<void>
  /** Whether the daemon has sent anything or has closed the stream. */
  hasReacted = false
  readonly #stream: Duplex
  readonly #pieces: Piece[] = []
  #heldBytes = 0
  #bytesMax = runningBytesMax
  #isClosed = false
  #changed = Promise.withResolvers<void>()

  constructor(stream: Duplex, hasTerminal: boolean) {
    this.#stream = stream
    const frames = new Frames()
    const add = (...piece: Piece): void => {
      this.#pieces.push(piece)
      this.#heldBytes += piece[1].length
    }
    stream.on('data', (chunk: Buffer) => {
      if (hasTerminal) add('stdout', chunk)
      else frames.push(chunk, add)
      if (this.#heldBytes > this.#bytesMax) stream.pause()
      this.hasReacted = true
      this.#changed.resolve()
    })
    this.closed = new Promise(resolve => {
      const close = (): void => {
        this.#isClosed = true
        this.hasReacted = true
        this.#changed.resolve()
        resolve()
      }
      for (const event of ['end', 'close', 'error']) stream.on(event, close)
    })
  }

  /** Resolves when `receive` has got all output. */
  async deliverTo(receive: OutputReceiver): Promise<void> {
    for (;;) {
      const piece = this.#pieces.shift()
      if (piece === undefined) {
        if (this.#isClosed) return
        this.#changed = Promise.withResolvers()
        await this.#changed.promise
        continue
      }
      await receive(...piece)
      this.#heldBytes -= piece[1].length
      if (this.#heldBytes <= this.#bytesMax) this.#stream.resume()
    }
  }

  /** The first piece of output that has not been delivered, as text. */
  peek(): string {
    return Buffer.from(this.#pieces[0]?.[1] ?? []).toString()
  }

  /** Returns all output as text, for a command that prints little. */
  async text(): Promise<string> {
    let text = ''
    await this.deliverTo((_, chunk) => {
      if (text.length < runningBytesMax) text += Buffer.from(chunk).toString()
    })
    return text.trim()
  }

  /** Lifts the backpressure unless the process is running, until the stream is closed. */
  async readAheadAfterExit(stateNow: () => Promise<ProcessState>): Promise<void> {
    while (!this.#isClosed) {
      await Bun.sleep(exitPollMs)
      if (this.#heldBytes <= runningBytesMax) continue
      const state = await stateNow()
      this.#bytesMax = state === 'running' ? runningBytesMax : exitedBytesMax
      if (this.#heldBytes <= this.#bytesMax) this.#stream.resume()
      // Only a background process can still be writing, and it must not hold up the daemon.
      else if (state === 'exited') this.#stream.destroy()
    }
  }
}
