import type { Terminal } from '../../terminal.ts'

const width = 24

/** Shows how many bytes are done, if standard error is a terminal. */
export class ProgressBar {
  readonly #terminal: Pick<Terminal, 'progress'>
  readonly #verb: string
  #doneBytes = 0
  #totalBytes = 0
  #shownPercent = -1

  constructor(terminal: Pick<Terminal, 'progress'>, verb: string) {
    this.#terminal = terminal
    this.#verb = verb
  }

  /** Sets the number of bytes that are left. */
  expect(bytes: number): void {
    this.#totalBytes = this.#doneBytes + bytes
  }

  advance(bytes: number): void {
    if (this.#doneBytes === this.#totalBytes) return
    this.#doneBytes = Math.min(this.#doneBytes + bytes, this.#totalBytes)
    const percent = Math.floor((100 * this.#doneBytes) / this.#totalBytes)
    if (percent === this.#shownPercent) return
    this.#shownPercent = percent
    const bar = '#'.repeat(Math.floor((percent * width) / 100)).padEnd(width, '-')
    const totalMb = (this.#totalBytes / 1e6).toFixed(1)
    this.#terminal.progress(`${this.#verb} ${totalMb} MB: [${bar}] ${percent} %`)
  }
}
