/** Hands out the code blocks of a recipe, and knows which of them no test has used. */
import { expect } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { examplesOf } from '../../e2e/project.ts'
import { fillIn, type Values } from '../manual/section.ts'
import { ShellBlocks } from '../shell-blocks.ts'

export class Page {
  readonly #scripts: ShellBlocks
  readonly #files: Map<string, string>

  constructor(name: string) {
    const path = `docs/recipes/${name}.md`
    this.#scripts = new ShellBlocks([path])
    this.#files = examplesOf(path)
    const fences = readFileSync(join(import.meta.dir, '../../..', path), 'utf8').match(/^ *```/gm)
    if (fences?.length !== 2 * (this.#scripts.remaining.length + this.#files.size)) {
      throw new Error(`each block of ${path} must be a script, or a file with a name of its own`)
    }
  }

  /** Returns the next script under a heading. */
  take(heading: string, values: Values = {}): string {
    return fillIn(this.#scripts.take(heading), values)
  }

  file(name: string): string {
    const text = this.#files.get(name)
    if (text === undefined) throw new Error(`no file ${name} is left on the page`)
    this.#files.delete(name)
    return text
  }

  files(...names: string[]): Record<string, string> {
    return Object.fromEntries(names.map(name => [name, this.file(name)]))
  }

  expectAllUsed(): void {
    expect([...this.#scripts.remaining, ...this.#files.keys()]).toEqual([])
  }
}
