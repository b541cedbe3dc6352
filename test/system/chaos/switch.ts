/**
 * A virtual network whose links can be cut, and can drop, delay and reorder packets, per direction.
 * The runtime compiles switch.c in memory and runs it in a separate process, for which this file is
 * also the entry point. Kernels often lack `netem`; this needs only TAP devices, root and the libc
 * headers.
 */
import { cc } from 'bun:ffi'
import { join } from 'node:path'

export interface Link {
  /** Share of packets that are lost, 0 to 1. */
  readonly loss: number
  readonly delayMs: number
  /** Uniformly distributed and added to `delayMs`, so packets are reordered. */
  readonly jitterMs: number
}

export const goodLink: Link = { loss: 0, delayMs: 0, jitterMs: 0 }
export const cutLink: Link = { ...goodLink, loss: 1 }

export class Switch implements AsyncDisposable {
  readonly #process: Bun.Subprocess<'pipe', 'pipe', 'inherit'>
  readonly prefix: string
  readonly ports: number

  private constructor(prefix: string, ports: number, seed: number) {
    this.prefix = prefix
    this.ports = ports
    const args = [process.execPath, import.meta.path, prefix, String(ports), String(seed)]
    this.#process = Bun.spawn(args, { stdin: 'pipe', stdout: 'pipe', stderr: 'inherit' })
  }

  /** Resolves when the TAP devices `<prefix>0` and up exist. */
  static async start(prefix: string, ports: number, seed: number): Promise<Switch> {
    const created = new Switch(prefix, ports, seed)
    for await (const chunk of created.#process.stdout) {
      if (Buffer.from(chunk).toString().includes('ready')) return created
    }
    throw new Error('cannot create TAP devices: this needs root and /dev/net/tun')
  }

  get pid(): number {
    return this.#process.pid
  }

  /** Sets the link from `from` to `to`; the other direction stays as it is. */
  set(from: number, to: number, { loss, delayMs, jitterMs }: Link): void {
    this.#process.stdin.write(`${from} ${to} ${loss} ${delayMs} ${jitterMs}\n`)
    void this.#process.stdin.flush()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    void this.#process.stdin.end()
    await this.#process.exited
  }
}

if (import.meta.main) {
  const { symbols } = cc({
    source: join(import.meta.dir, 'switch.c'),
    symbols: { run_switch: { args: ['cstring', 'int', 'int'], returns: 'int' } },
  })
  const [prefix = '', ports, seed] = process.argv.slice(2)
  const text = Buffer.from(`${prefix}\0`)
  process.exit(symbols.run_switch(text as never, Number(ports), Number(seed)))
}
