import type { Receiver, Transport } from '../../src/http/server/transport.ts'

/** A client's connection without a socket, for tests that set the order of events and the time. */
export class MemoryTransport implements Transport {
  receiver: Receiver | undefined
  progress = 0
  written = ''
  isPaused = false
  state: 'open' | 'ended' | 'destroyed' = 'open'

  send(text: string): void {
    this.progress += 1
    this.receiver?.data(Buffer.from(text, 'latin1'))
  }

  write(before: string, body: Uint8Array = new Uint8Array(), after = ''): void {
    if (this.state === 'open') this.written += before + Buffer.from(body).toString('latin1') + after
  }

  drained(): Promise<void> | undefined {
    return undefined
  }

  pause(): void {
    this.isPaused = true
  }

  resume(): void {
    this.isPaused = false
  }

  end(): void {
    if (this.state === 'open') this.state = 'ended'
  }

  destroy(): void {
    this.state = 'destroyed'
    this.receiver?.closed()
  }
}

export const nextTurn = () => new Promise(setImmediate)
