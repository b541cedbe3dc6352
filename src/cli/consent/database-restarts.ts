/** Shows the server's notes about databases that a command restarts, and asks on a terminal. */

import type { Terminal } from '../terminal.ts'
import { requireWord } from './confirm.ts'

/** A deploy makes several requests, so each note is shown and confirmed only once. */
export class RestartPrompt {
  readonly #terminal: Terminal
  readonly #shown = new Set<string>()
  #confirmed: ReadonlySet<string> = new Set()

  constructor(terminal: Terminal) {
    this.#terminal = terminal
  }

  show(note: string): void {
    if (!this.#shown.has(note)) this.#terminal.note(note)
    this.#shown.add(note)
  }

  /** Throws `CliError` if the user declines. */
  async confirm(notes: readonly string[]): Promise<void> {
    if (notes.every(note => this.#confirmed.has(note))) return
    for (const note of notes) this.show(note)
    await requireWord('restart')
    this.#confirmed = new Set(this.#shown)
  }
}
