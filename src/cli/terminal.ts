import { fstatSync, statSync } from 'node:fs'
import type { Writable } from 'node:stream'
import { isatty } from 'node:tty'
import { Interrupts } from './interrupts.ts'
import { plainText } from './output/terminal-text.ts'

interface Output extends Writable {
  readonly isTTY?: boolean
  readonly columns?: number
  readonly fd?: number
}

type Outputs = Readonly<Record<'stdout' | 'stderr', Output>>

/** Standard input, output and error, by default those of this process. */
export class Terminal {
  readonly outputs: Outputs
  readonly isOutTty: boolean
  readonly isErrTty: boolean
  readonly isInTty: boolean
  readonly interrupts = new Interrupts(text => this.note(text))
  /** The current progress line, which `progress` replaces and other output clears. */
  #progress = ''
  #reword: ((text: string) => string) | undefined

  /** Few commands read their input, and the first use of `process.stdin` builds its stream. */
  constructor(outputs: Outputs = process, isInTty = isatty(0)) {
    this.outputs = outputs
    this.isOutTty = outputs.stdout.isTTY === true
    this.isErrTty = outputs.stderr.isTTY === true
    this.isInTty = isInTty
    // Write callbacks also get the error; without a listener the process would crash.
    outputs.stdout.on('error', () => undefined)
  }

  /** Resolves when the chunk is flushed, so that a slow reader applies backpressure. */
  write(chunk: string | Uint8Array, stream: 'stdout' | 'stderr' = 'stdout'): Promise<void> {
    this.clearProgress()
    return writeChunk(this.outputs[stream], chunk)
  }

  /** A pipe gets the text unchanged, since it may be a value that a script reads. */
  line(text: string): Promise<void> {
    return this.write(`${this.isOutTty ? plainText(text) : text}\n`)
  }

  /** Prints a warning, hint or status message to standard error. */
  note(text: string, { keepsColours = false } = {}): void {
    this.clearProgress()
    const worded = keepsColours ? text : (this.#reword?.(text) ?? text)
    this.outputs.stderr.write(`${plainText(worded, keepsColours && this.isErrTty)}\n`)
  }

  /** Passes notes through `reword`, until the result is disposed. */
  rewordNotes(reword: (text: string) => string): Disposable {
    this.#reword = reword
    return {
      [Symbol.dispose]: () => {
        this.#reword = undefined
      },
    }
  }

  /** Shows a line that the next one replaces. Does nothing unless stderr is a terminal. */
  progress(text: string): void {
    if (!this.isErrTty) return
    this.#progress = plainText(text).slice(0, (this.outputs.stderr.columns ?? 80) - 1)
    this.outputs.stderr.write(`\r\u001b[K${this.#progress}`)
  }

  /** Whether output or errors are being written to this file. */
  writesTo(path: string): boolean {
    const file = statSync(path, { throwIfNoEntry: false })
    if (file === undefined) return false
    const { stdout, stderr } = this.outputs
    const own = [stdout.fd, stderr.fd].filter(fd => fd !== undefined).map(fd => fstatSync(fd))
    return own.some(({ dev, ino }) => dev === file.dev && ino === file.ino)
  }

  clearProgress(): void {
    if (this.#progress === '') return
    this.#progress = ''
    this.outputs.stderr.write('\r\u001b[K')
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
