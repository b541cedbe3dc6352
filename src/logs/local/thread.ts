/** The thread that searches function output. One message in, one out. */
import { closeSync, openSync, readSync } from 'node:fs'
import type { LogLine } from './log-line.ts'
import { type PageRequest, PageScan, type Part, type Range } from './search.ts'

export interface StoredPart extends Part {
  /** A block, or the path of a segment. */
  readonly content: Uint8Array | string
  readonly length: number
}

export interface ScanRequest extends PageRequest {
  readonly parts: readonly StoredPart[]
}

export interface ScanResponse {
  readonly lines: readonly LogLine[]
  readonly done: Range
  /** Files that were skipped in part or in full. */
  readonly damaged: readonly { readonly path: string; readonly reason: string }[]
}

declare const self: Worker

/** More than any segment that fnd writes. Pages that are never touched take no memory. */
const buffer = Buffer.allocUnsafeSlow(8 * 1024 * 1024)

const collectEveryMs = 30
let collectedMs = 0

function read({ content, length }: StoredPart): Buffer {
  if (typeof content !== 'string') return Buffer.from(content.buffer, content.byteOffset, length)
  const fd = openSync(content, 'r')
  try {
    return buffer.subarray(0, readSync(fd, buffer, 0, Math.min(length, buffer.length), 0))
  } finally {
    closeSync(fd)
  }
}

function scan(request: ScanRequest): ScanResponse {
  const page = new PageScan(request)
  const damaged: ScanResponse['damaged'][number][] = []
  for (const part of request.parts) {
    if (!page.needs(part)) continue
    const path = typeof part.content === 'string' ? part.content : ''
    try {
      if (!page.add(part, read(part))) damaged.push({ path, reason: 'a block is torn or damaged' })
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException
      // A segment may expire while it is searched.
      if (code !== 'ENOENT') damaged.push({ path, reason: message })
    }
  }
  return { ...page.finish(), damaged }
}

self.onmessage = (event: MessageEvent<ScanRequest>) => {
  self.postMessage(scan(event.data))
  // This heap is tiny, so it is cheap to collect; left alone, it grows by tens of megabytes.
  if (performance.now() - collectedMs < collectEveryMs) return
  Bun.gc(true)
  collectedMs = performance.now()
}
