/** Watches the connections to instances, so that a stop can wait for the requests under way. */
import type { Clock, TimerClock } from '../base/time/clock.ts'
import { pollUntil, sleep } from '../base/time/wait.ts'
import type { Failure, Side } from './side.ts'

/**
 * A connection on which the server has sent last, such as a pooled one, is idle after this time.
 */
const idleMs = 5000
const pollMs = 50
const headBytesMax = 16 * 1024

export class Activity {
  readonly #clock: TimerClock
  /** By the address of the instance's container. */
  readonly #open = new Map<string, Set<WatchedServer>>()

  constructor(clock: TimerClock) {
    this.#clock = clock
  }

  /** Watches a connection to the instance at `host`. Use the result in place of `server`. */
  watch(host: string, server: Side): Side {
    const all = this.#open.getOrInsert(host, new Set())
    const watched = new WatchedServer(server, this.#clock, () => {
      if (all.delete(watched) && all.size === 0) this.#open.delete(host)
    })
    all.add(watched)
    return watched
  }

  /** Resolves when all connections to the instance are closed or idle, or at the timeout. */
  async finish(host: string, timeoutMs: number, signal: AbortSignal): Promise<void> {
    // A connection that has just been assigned to the instance is not in `#open` yet.
    await sleep(this.#clock, pollMs)
    const isFinished = () => {
      const all = [...(this.#open.get(host) ?? [])]
      for (const one of all) one.isLeaving = true
      return signal.aborted || all.every(one => one.isIdle)
    }
    await pollUntil(this.#clock, isFinished, { pollMs, timeoutMs })
  }
}

class WatchedServer implements Side {
  isLeaving = false
  readonly #server: Side
  readonly #clock: Clock
  readonly #onClosed: () => void
  #activeMs: number
  #owesResponse = false
  /** Undefined until the client has sent something. */
  #isHttp: boolean | undefined
  #owesHttpHead = false

  constructor(server: Side, clock: Clock, onClosed: () => void) {
    this.#server = server
    this.#clock = clock
    this.#onClosed = onClosed
    this.#activeMs = clock.monotonicMs()
  }

  get isIdle(): boolean {
    return !this.#owesResponse && this.#clock.monotonicMs() - this.#activeMs >= idleMs
  }

  attach(client: Side): void {
    this.#server.attach({
      attach: other => client.attach(other),
      write: bytes => client.write(this.#noteResponse(bytes)),
      end: () => {
        this.#owesResponse = false
        client.end()
      },
      close: () => {
        this.#onClosed()
        client.close()
      },
      abort: failure => {
        this.#onClosed()
        client.abort(failure)
      },
      pause: () => client.pause(),
      resume: () => client.resume(),
    })
  }

  write(bytes: Buffer): void {
    if (!this.#owesResponse && this.#isHttp !== false) {
      this.#owesHttpHead = beginsHttpRequest(bytes)
      this.#isHttp ??= this.#owesHttpHead
    }
    this.#owesResponse = true
    this.#server.write(bytes)
  }

  end(): void {
    this.#server.end()
  }

  close(): void {
    this.#server.close()
  }

  abort(failure: Failure): void {
    this.#server.abort(failure)
  }

  pause(): void {
    this.#server.pause()
  }

  resume(): void {
    this.#server.resume()
  }

  #noteResponse(bytes: Buffer): Buffer {
    const isLastHead = this.isLeaving && this.#owesHttpHead
    this.#owesResponse = false
    this.#owesHttpHead = false
    this.#activeMs = this.#clock.monotonicMs()
    return isLastHead ? withConnectionClose(bytes) : bytes
  }
}

/** `CONNECT` does not count, because what follows it is not for this server. */
function beginsHttpRequest(bytes: Buffer): boolean {
  const line = bytes.toString('latin1', 0, bytes.subarray(0, headBytesMax).indexOf('\r\n'))
  return /^[A-Z]+ \/\S* HTTP\/1\.[01]$/.test(line)
}

/**
 * Adds `Connection: close` to a response. A busy keep-alive connection never becomes idle, and
 * closing it unannounced could lose the next request.
 */
function withConnectionClose(bytes: Buffer): Buffer {
  const end = bytes.subarray(0, headBytesMax).indexOf('\r\n\r\n')
  const head = bytes.toString('latin1', 0, end)
  if (!/^HTTP\/1\.[01] [2-5]\d\d/.test(head)) return bytes
  const lines = head.split('\r\n').filter(line => !/^(?:connection|keep-alive):/i.test(line))
  const closing = [...lines, 'Connection: close'].join('\r\n')
  return Buffer.concat([Buffer.from(closing, 'latin1'), bytes.subarray(end)])
}
