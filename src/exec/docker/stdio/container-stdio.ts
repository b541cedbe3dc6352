/**
 * Adapts stdin and stdout of an attached container for the bridge, with backpressure both ways:
 * unread output stays in the function's pipe.
 */
import type { Duplex } from 'node:stream'
import type { Stdio } from './protocol.ts'

/** Bytes of output that wait in memory for a slow reader. */
const windowBytes = 256 * 1024

export class ContainerStdio {
  readonly stdout: ReadableStream<Uint8Array>
  #controller: ReadableStreamDefaultController<Uint8Array> | null = null
  #demand: PromiseWithResolvers<void> | null = null

  constructor() {
    const settle = () => {
      this.#demand?.resolve()
      this.#demand = null
    }
    this.stdout = new ReadableStream<Uint8Array>(
      {
        start: controller => {
          this.#controller = controller
        },
        pull: settle,
        cancel: () => {
          this.#controller = null
          settle()
        },
      },
      new ByteLengthQueuingStrategy({ highWaterMark: windowBytes }),
    )
  }

  /** Queues container output. If this returns a promise, the reader must wait for it. */
  receive(chunk: Uint8Array): Promise<void> | undefined {
    const controller = this.#controller
    if (controller === null) return undefined
    controller.enqueue(chunk)
    if ((controller.desiredSize ?? 0) > 0) return undefined
    this.#demand ??= Promise.withResolvers<void>()
    return this.#demand.promise
  }

  /** Closes stdout, once the container has exited and all its output is received. Idempotent. */
  end(): void {
    const controller = this.#controller
    this.#controller = null
    controller?.close()
  }
}

/** Wraps a container's attach stream; `socket` is undefined if it is already closed. */
export function stdinOf(socket: Duplex | undefined): Stdio['stdin'] {
  return {
    write: bytes =>
      new Promise((resolve, reject) => {
        if (socket === undefined || socket.destroyed) return reject(new Error('stdin is closed'))
        const onClose = () => reject(new Error('stdin is closed'))
        socket.once('close', onClose)
        socket.write(bytes, error => {
          socket.off('close', onClose)
          if (error instanceof Error) reject(error)
          else resolve()
        })
      }),
    end: () => void socket?.end(),
  }
}
