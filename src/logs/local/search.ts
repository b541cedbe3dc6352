/**
 * Finds lines in segments and blocks, one page at a time. A page has a bounded size and reads a
 * bounded amount, and nothing is kept between pages, so a reader that stalls or leaves costs
 * nothing. Pure.
 */
import { idForm, timeOfId } from '../../base/ids/ids.ts'
import { BlockReader, blockOffsets } from './block.ts'
import {
  type LogFilter,
  type LogLine,
  matchesOrigin,
  matchesTime,
  numbersPerMs,
  rawTextMatcher,
  textMatcher,
  weightOf,
} from './log-line.ts'

/** Line numbers; both bounds are exclusive. */
export interface Range {
  readonly after: number
  readonly before: number
}

export interface PageRequest {
  readonly filter: LogFilter
  readonly range: Range
  /** Newest first. */
  readonly isBackward: boolean
  readonly linesMax: number
}

export interface Page {
  /** In the direction of the request. May be empty before the end. */
  readonly lines: readonly LogLine[]
  /** What is left to search; undefined at the end. */
  readonly rest?: Range | undefined
}

/** A segment file or a block in memory. */
export interface Part {
  readonly appId: string
  readonly fnId: string
  readonly first: number
  readonly last: number
  /** The work of reading it, in bytes of a file. */
  readonly cost: number
}

/** The lines of larger pages survive collections, and double the memory of a long result. */
export const pageLinesMax = 500
const pageWeightMax = 256 * 1024
const pageCostMax = 32 * 1024 * 1024
/** The node that made a call's id may have a clock that is ahead by this much. */
const skewMsMax = 3_600_000

/** The numbers that lines which match the filter can have. `leadMs` is their lead on the time. */
export function narrow(range: Range, filter: LogFilter, nowMs: number, leadMs: number): Range {
  const { callId = '', sinceMs = 0, untilMs = Infinity } = filter
  const calledMs = idForm.test(callId) ? timeOfId(callId) - skewMsMax : 0
  const fromMs = Math.max(sinceMs, calledMs < nowMs ? calledMs : 0)
  return {
    after: Math.max(range.after, fromMs * numbersPerMs - 1),
    before: Math.min(range.before, (untilMs + leadMs) * numbersPerMs),
  }
}

function overlaps({ first, last }: Pick<Part, 'first' | 'last'>, range: Range): boolean {
  return last > range.after && first < range.before
}

/** The part of `range` up to and including line `number`, in the direction of the search. */
function upTo(range: Range, number: number, isBackward: boolean): Range {
  return isBackward ? { ...range, after: number - 1 } : { ...range, before: number + 1 }
}

/** What is left of `range` when `done`, its start in the direction of the search, is searched. */
export function restOf(range: Range, done: Range, isBackward: boolean): Range | undefined {
  const rest = isBackward
    ? { ...range, before: done.after + 1 }
    : { ...range, after: done.before - 1 }
  return rest.after + 1 < rest.before ? rest : undefined
}

/** Chooses the parts that one page reads, nearest first, and the range that they cover in full. */
export function planPage<P extends Part>(all: readonly P[], range: Range, isBackward: boolean) {
  const distanceOf = ({ first, last }: Part) =>
    isBackward ? range.before - 1 - last : first - 1 - range.after
  const parts = all.filter(part => overlaps(part, range))
  parts.sort((a, b) => distanceOf(a) - distanceOf(b))
  let cost = 0
  for (const [index, part] of parts.entries()) {
    // Parts that reach the start of the range are all needed to make any progress.
    if (distanceOf(part) <= 0) continue
    if (cost >= pageCostMax) {
      const edge = isBackward ? part.last + 1 : part.first - 1
      return { parts: parts.slice(0, index), range: upTo(range, edge, isBackward) }
    }
    cost += part.cost
  }
  return { parts, range }
}

/** Such a code may stand inside the text that is sought. A record's header can look like one. */
function hasEscapeCode(block: Buffer): boolean {
  for (let at = block.indexOf(0x1b); at >= 0; at = block.indexOf(0x1b, at + 1))
    if ('[]('.includes(String.fromCharCode(block[at + 1] ?? 0))) return true
  return false
}

/** Collects the nearest matching lines of parts whose numbers may interleave. */
export class PageScan {
  readonly #request: PageRequest
  readonly #matchesText: (text: string) => boolean
  /** Cheap tests that rule out most blocks, before their checksum and their records are read. */
  readonly #blockTests: ((block: Buffer) => boolean)[] = []
  /** Shrinks once the page is full, to the lines that could still displace one. */
  #range: Range
  #lines: LogLine[] = []
  #weight = 0
  #isFull = false

  constructor(request: PageRequest) {
    const { callId, process, grep, ignoresCase } = request.filter
    this.#request = request
    this.#range = request.range
    this.#matchesText = textMatcher(request.filter)
    if (callId !== undefined) this.#blockTests.push(contains(callId))
    if (process !== undefined) this.#blockTests.push(contains(process))
    // U+FFFD also stands for invalid bytes.
    if (grep === undefined || grep.includes('\ufffd')) return
    const encoding = Buffer.byteLength(grep) === grep.length ? 'latin1' : 'utf8'
    const matchesRaw = rawTextMatcher(request.filter)
    const matches =
      ignoresCase === true
        ? (block: Buffer) => matchesRaw(block.toString(encoding))
        : contains(grep)
    this.#blockTests.push(block => matches(block) || hasEscapeCode(block))
  }

  needs(part: Part): boolean {
    return overlaps(part, this.#range)
  }

  /** Returns false if damaged bytes were skipped. */
  add(part: Part, bytes: Buffer): boolean {
    const { starts, end } = blockOffsets(bytes)
    const reader = new BlockReader(bytes)
    let isIntact = end === bytes.length
    for (const start of this.#request.isBackward ? starts.reverse() : starts) {
      reader.open(start)
      if (!overlaps(reader, this.#range)) continue
      if (!reader.isNotice && !this.#blockTests.every(test => test(reader.block))) continue
      if (reader.isIntact) this.#addBlock(part, reader)
      else isIntact = false
    }
    return isIntact
  }

  /** `done` is the start of the requested range in which `lines` are all that match. */
  finish(): { readonly lines: readonly LogLine[]; readonly done: Range } {
    this.#trim()
    return { lines: this.#lines, done: this.#range }
  }

  #addBlock({ appId, fnId }: Part, reader: BlockReader): void {
    const { filter, linesMax } = this.#request
    const { after, before } = this.#range
    const { isNotice, names } = reader
    const { appName, fnName } = names
    while (reader.next()) {
      const { number, timeMs, stream } = reader
      if (number <= after || number >= before || !matchesTime(filter, timeMs)) continue
      if (!isNotice && filter.stream !== undefined && filter.stream !== stream) continue
      const { callId } = reader
      if (filter.callId !== undefined && filter.callId !== callId) continue
      if (!isNotice && !matchesOrigin(filter, reader)) continue
      const { text, process, version } = reader
      if (!isNotice && !this.#matchesText(text)) continue
      const line = {
        appId,
        appName,
        fnId,
        fnName,
        process,
        version,
        callId,
        timeMs,
        stream,
        text,
        number,
      }
      this.#lines.push(line)
      this.#weight += weightOf(line)
    }
    // A full page is sorted again only when it has doubled.
    const slack = this.#isFull ? 2 : 1
    if (this.#lines.length >= linesMax * slack || this.#weight >= pageWeightMax * slack) {
      this.#trim()
    }
  }

  #trim(): void {
    const { isBackward, linesMax } = this.#request
    this.#lines.sort((a, b) => (isBackward ? b.number - a.number : a.number - b.number))
    this.#weight = 0
    for (const [index, line] of this.#lines.entries()) {
      this.#weight += weightOf(line)
      if (index + 1 < linesMax && this.#weight < pageWeightMax) continue
      this.#lines.length = index + 1
      this.#range = upTo(this.#range, line.number, isBackward)
      this.#isFull = true
      return
    }
  }
}

function contains(text: string): (block: Buffer) => boolean {
  const bytes = Buffer.from(text)
  return block => block.includes(bytes)
}
