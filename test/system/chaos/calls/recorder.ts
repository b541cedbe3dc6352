/** A TCP server to which functions report each call that they start. */
import type { Socket } from 'bun'

export interface CallStart {
  /** Address of the machine that the function ran on. */
  readonly address: string
  readonly atMs: number
}

interface Writer {
  text: string
}

export class CallRecorder implements Disposable {
  readonly starts = new Map<string, CallStart[]>()
  readonly #listener: Bun.TCPSocketListener<Writer>
  readonly address: string

  constructor(hostname: string) {
    this.#listener = Bun.listen<Writer>({
      hostname,
      port: 0,
      socket: {
        open: socket => {
          socket.data = { text: '' }
        },
        data: (socket, chunk) => this.#read(socket, chunk),
      },
    })
    this.address = `${hostname}:${this.#listener.port}`
  }

  #read(socket: Socket<Writer>, chunk: Buffer): void {
    const lines = (socket.data.text + chunk.toString()).split('\n')
    socket.data.text = lines.pop() ?? ''
    const start = { address: socket.remoteAddress, atMs: performance.now() }
    for (const id of lines) {
      const known = this.starts.get(id)
      if (known === undefined) this.starts.set(id, [start])
      else known.push(start)
    }
  }

  [Symbol.dispose](): void {
    this.#listener.stop(true)
  }
}
