/** Reads commands from the manual, so that a test runs what a reader would type. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/** The reader's own values, by the placeholder or example that each replaces. */
export type Values = Readonly<Record<string, string>>

export function fillIn(script: string, values: Values): string {
  let filled = script
  for (const [placeholder, value] of Object.entries(values)) {
    // Otherwise a changed example would send the command to a path or host outside the test.
    if (!filled.includes(placeholder)) throw new Error(`"${script}" has no ${placeholder}`)
    filled = filled.replaceAll(placeholder, value)
  }
  if (/<[a-z ]+>/.test(filled)) throw new Error(`"${filled}" still has a placeholder`)
  return filled
}

/** The text from a heading to the next one of any level. */
export class Section {
  readonly #name: string
  readonly #blocks: string[]
  readonly #commands: string[]

  constructor(page: string, heading: string) {
    this.#name = `"${heading}" in ${page}`
    const whole = readFileSync(join(import.meta.dir, '../../../docs', page), 'utf8')
    const text = whole.split(/^##+ /m).find(part => part.startsWith(`${heading}\n`))
    if (text === undefined) throw new Error(`there is no section ${this.#name}`)
    const fenced = /^ *```\w*\n(.*?)\n *```/gms
    this.#blocks = Array.from(text.matchAll(fenced), ([, block = '']) => block)
    const lines = this.#blocks.flatMap(block => block.split('\n'))
    const spans = text.replace(fenced, '').matchAll(/`([^`]+)`/g)
    this.#commands = [...lines, ...Array.from(spans, ([, span = '']) => span)]
  }

  /** Returns the first code block that contains the words. */
  block(words: string, values: Values = {}): string {
    return fillIn(this.#find(this.#blocks, words), values)
  }

  /** Returns the first line of a block, or else the first inline code, that contains the words. */
  command(words: string | RegExp, values: Values = {}): string {
    return fillIn(this.#find(this.#commands, words).trim(), values)
  }

  #find(scripts: readonly string[], words: string | RegExp): string {
    const found = scripts.find(one =>
      typeof words === 'string' ? one.includes(words) : words.test(one),
    )
    if (found === undefined) throw new Error(`${this.#name} has no command with ${words}`)
    return found
  }
}
