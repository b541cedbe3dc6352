import { fstatSync, statSync } from 'node:fs'
import type { Writable } from 'node:stream'
import { isatty } from 'node:tty'
import { Interrupts } from './interrupts.ts'
import { plainText } from './output/terminal-text.ts'

/** Standard input, output and error of this process. */
export class Terminal {
  readonly isOutTty: boolean = process.stdout.isTTY === true
  readonly isErrTty: boolean = process.stderr.isTTY === true
  /** Few commands read their input, and the first use of `process.stdin` builds its stream. */
  readonly isInTty: boolean = isatty(0)
  readonly interrupts = new Interrupts(text => this.note(text))
  /** The current progress line, which `progress` replaces and other output clears. */
  #progress = ''

  constructor() {
    // Write callbacks also get the error; without a listener the process would crash.
    process.stdout.on('error', () => undefined)
  }

  /** Resolves when the chunk is flushed, so that a slow reader applies backpressure. */
  write(chunk: string | Uint8Array, stream: 'stdout' | 'stderr' = 'stdout'): Promise<void> {
    this.clearProgress()
    return writeChunk(process[stream], chunk)
  }

  /** A pipe gets the text unchanged, since it may be a value that a script reads. */
  line(text: string): Promise<void> {
    return this.write(`${this.isOutTty ? plainText(text) : text}\n`)
  }

  /** Prints a warning, hint or status message to standard error. */
  note(text: string, { keepsColours = false } = {}): void {
    this.clearProgress()
    process.stderr.write(`${plainText(text, keepsColours && this.isErrTty)}\n`)
  }

  /** Shows a line that the next one replaces. Does nothing unless stderr is a terminal. */
  progress(text: string): void {
    if (!this.isErrTty) return
    this.#progress = plainText(text).slice(0, (process.stderr.columns ?? 80) - 1)
    process.stderr.write(`\r\u001b[K${this.#progress}`)
  }

  /** Whether output or errors are being written to this file. */
  writesTo(path: string): boolean {
    const file = statSync(path, { throwIfNoEntry: false })
    if (file === undefined) return false
    const own = [process.stdout.fd, process.stderr.fd].map(fd => fstatSync(fd))
    return own.some(({ dev, ino }) => dev === file.dev && ino === file.ino)
  }

  clearProgress(): void {
    if (this.#progress === '') return
    this.#progress = ''
    process.stderr.write('\r\u001b[K')
  }
}

function writeChunk(stream: Writable, chunk: string | Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    stream.write(chunk, error => (error ? reject(error) : resolve()))
  })
}

/** Detects a closed pipe, as in `fnd logs … | head`, which is not an error. */
export function isBrokenPipe(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'EPIPE'
}
