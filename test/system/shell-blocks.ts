/** Hands out each shell block of some pages once, so that a test can tell that it ran them all. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

interface Block {
  readonly heading: string
  readonly script: string
}

function blocksOf(page: string): Block[] {
  const text = readFileSync(join(import.meta.dir, '../..', page), 'utf8')
  return text.split(/^(?=## )/m).flatMap(section => {
    const heading = /^#+ (.*)/.exec(section)?.[1] ?? ''
    const blocks = section.matchAll(/^```sh\n(.*?)^```/gms)
    return Array.from(blocks, ([, script = '']) => ({ heading, script }))
  })
}

export class ShellBlocks {
  readonly remaining: Block[]

  constructor(pages: readonly string[]) {
    this.remaining = pages.flatMap(blocksOf)
  }

  /** Returns the next block under a heading. */
  take(heading: string): string {
    const block = this.remaining.find(one => one.heading === heading)
    if (block === undefined) throw new Error(`no block is left under "${heading}"`)
    this.remaining.splice(this.remaining.indexOf(block), 1)
    return block.script
  }
}
