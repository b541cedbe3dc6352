/**
 * Docker's classic builder and podman leave an image without a name or a label for each stage but
 * the last. Only their output says which these are. Pure.
 */

export class StageReader {
  /** The images of the stages that have ended. A stage that adds nothing to its base has none. */
  readonly ids = new Set<string>()
  #isAtBase = false
  #latest: string | undefined

  read(line: string): void {
    const instruction = /^(?:Step|\[\d+\/\d+\] STEP) \d+\/\d+ ?: (\w+)/.exec(line)?.[1]
    if (instruction !== undefined) {
      this.#isAtBase = instruction.toUpperCase() === 'FROM'
      if (this.#isAtBase && this.#latest !== undefined) this.ids.add(this.#latest)
      this.#latest = undefined
    }
    // A step's own output may lack its last line break.
    if (!this.#isAtBase) this.#latest = /--> ([\da-f]{11,12})$/.exec(line)?.[1] ?? this.#latest
  }
}
