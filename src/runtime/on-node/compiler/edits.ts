/** Changes transpiled code, and keeps its source map right. Pure. */
import { decode, encode } from '@jridgewell/sourcemap-codec'
import type { Transpiled } from './transpile.ts'

/** Replaces the characters from `start` up to `end`. `text` has no line break. */
export interface Edit {
  readonly start: number
  readonly end: number
  readonly text: string
}

export interface Changes {
  /** Statements before and after the code. */
  readonly before: readonly string[]
  readonly after: readonly string[]
  /** They do not overlap. Insertions at one position keep their order. */
  readonly edits: readonly Edit[]
}

export function insertion(at: number, text: string): Edit {
  return { start: at, end: at, text }
}

export function applyEdits({ code, mappings }: Transpiled, changes: Changes): Transpiled {
  const lines = decode(mappings)
  const parts: string[] = []
  let done = 0
  let line = 0
  let lineStart = 0
  /** How far the edits so far have moved the rest of the current line. */
  let shift = 0
  for (const { start, end, text } of changes.edits.toSorted(byPosition)) {
    for (let next = code.indexOf('\n', lineStart); next >= 0 && next < start;) {
      line += 1
      lineStart = next + 1
      shift = 0
      next = code.indexOf('\n', lineStart)
    }
    // Removed code becomes blanks, so that nothing moves and every line keeps its number.
    const replacement = text === '' ? code.slice(start, end).replace(/[^\n]/g, ' ') : text
    const growth = replacement.length - (end - start)
    const firstMoved = end - lineStart + shift
    for (const segment of lines[line] ?? []) if (segment[0] >= firstMoved) segment[0] += growth
    shift += growth
    parts.push(code.slice(done, start), replacement)
    done = end
  }
  const head = changes.before.map(statement => `${statement}\n`).join('')
  return {
    code: [head, ...parts, code.slice(done), '\n', changes.after.join('\n')].join(''),
    mappings: ';'.repeat(head.split('\n').length - 1) + encode(lines),
  }
}

function byPosition(a: Edit, b: Edit): number {
  return a.start - b.start || a.end - b.end
}
