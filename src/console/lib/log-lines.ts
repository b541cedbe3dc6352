/** Parses, bounds and colours log lines. Pure. */

import Anser from 'anser'
import { plainText } from '../../cli/output/terminal-text.ts'
import { originText } from '../../model/logs/log-origin.ts'
import type { WireLogLine } from '../../wire/logs.ts'
import { widthOf } from './log-layout.ts'

export const linesMax = 100_000
const charactersMax = 50_000_000

export interface Segment {
  readonly text: string
  /** A class for one of the terminal's eight colours. */
  readonly color: string | undefined
  readonly isMatch: boolean
}

/** Keeps colours only. Controls of the text's direction could disguise a line, so they show. */
export function segmentsOf(text: string, search = ''): Segment[] {
  // Progress bars separate their states by carriage returns.
  const marked = text.replace(/\r?\n?$/, '').replace(/\r(?!\n)/g, '↵')
  const safe = plainText(marked, true).replace(/\p{Bidi_Control}/gu, '\ufffd')
  const parts = safe.includes('\x1b')
    ? Anser.ansiToJson(safe, { use_classes: true, remove_empty: true })
    : [{ content: safe, fg: '' }]
  const edges = matchEdges(parts.map(({ content }) => content).join(''), search)
  const segments: Segment[] = []
  let [start, passed] = [0, 0]
  for (const { content, fg } of parts) {
    const name = /red|green|yellow|blue|magenta|cyan|black/.exec(fg ?? '')?.[0]
    // A match may span several colours.
    for (let at = 0; at < content.length;) {
      while ((edges[passed] ?? Infinity) <= start + at) passed += 1
      const end = (edges[passed] ?? Infinity) - start
      segments.push({
        text: content.slice(at, end),
        color: name && `ansi-${name}`,
        isMatch: passed % 2 === 1,
      })
      at = end
    }
    start += content.length
  }
  return segments
}

/** The start and the end of each match, in order. */
function matchEdges(text: string, search: string): number[] {
  if (search === '') return []
  const pattern = new RegExp(RegExp.escape(search), 'gi')
  return [...text.matchAll(pattern)].flatMap(({ index, 0: found }) => [index, index + found.length])
}

/** Yields the complete lines of each chunk. */
export async function* readLines(body: ReadableStream<Uint8Array>): AsyncGenerator<WireLogLine[]> {
  const reader = body.getReader()
  const decoder = new TextDecoder()
  let rest = ''
  try {
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      const lines = (rest + decoder.decode(part.value, { stream: true })).split('\n')
      rest = lines.pop() ?? ''
      yield lines.filter(line => line !== '').map(line => JSON.parse(line))
    }
  } finally {
    reader.cancel().catch(() => undefined)
  }
}

export function sourceOf({ app, fn }: WireLogLine): string {
  return fn ? `${app}/${fn}` : ''
}

export function fileLine(line: WireLogLine): string {
  const { time, node, call_id: call, stream, text } = line
  const origin = originText(line)
  const head = [time, node && `node ${node}`, sourceOf(line), call, stream, origin && `[${origin}]`]
  return `${head.filter(Boolean).join(' ')} ${plainText(text.replace(/\n$/, ''))}\n`
}

function isAfter(cursor: string, other: string): boolean {
  const [number = 0, node = 0] = cursor.split('-').map(Number)
  const [otherNumber = 0, otherNode = 0] = other.split('-').map(Number)
  return number > otherNumber || (number === otherNumber && node > otherNode)
}

/** The newest lines. A line's number, `dropped` plus its index, never changes. */
export class LineBuffer {
  readonly lines: WireLogLine[] = []
  /** The width of each line, in columns. */
  readonly widths: number[] = []
  dropped = 0
  /** The position after which a new stream goes on. */
  cursor: string | undefined
  #characters = 0

  add(lines: readonly WireLogLine[]): void {
    for (const line of lines) {
      this.lines.push(line)
      this.widths.push(widthOf(line.text))
      this.#characters += line.text.length
      if (line.cursor && isAfter(line.cursor, this.cursor ?? '')) this.cursor = line.cursor
    }
    let excess = 0
    while (this.lines.length - excess > linesMax || this.#characters > charactersMax) {
      this.#characters -= this.lines[excess++]?.text.length ?? 0
    }
    this.lines.splice(0, excess)
    this.widths.splice(0, excess)
    this.dropped += excess
  }
}
