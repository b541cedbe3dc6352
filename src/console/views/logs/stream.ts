/** Reads and follows the lines of one search. It goes on where it was after a pause or a break. */
import { useEffect, useMemo, useState } from 'preact/hooks'
import { LineBuffer, linesMax, readLines } from '../../lib/log-lines.ts'
import type { Params } from '../../lib/route.ts'
import { type ApiError, api, errorOf, missingNodesOf, send } from '../../state/api.ts'
import { isSelecting, isVisible } from '../../state/page.ts'
import { reportGap } from '../../state/query.ts'

const retryMs = 2000
const paintMs = 100

export class LogStream {
  readonly buffer = new LineBuffer()
  isLoaded = false
  /** The server has older lines. */
  isCut = false
  error: ApiError | undefined
  #readMs = 0
  readonly #params: Params

  constructor(params: Params) {
    this.#params = params
  }

  async run(isLive: boolean, signal: AbortSignal, onChange: () => void): Promise<void> {
    while (!signal.aborted && (isLive || !this.isLoaded)) {
      try {
        await this.#read(isLive, signal, onChange)
      } catch (cause) {
        if (signal.aborted) return
        this.error = errorOf(cause)
        reportGap(this, { missing: [], staleMs: this.#readMs })
      }
      onChange()
      const { status = 0 } = this.error ?? {}
      if (status >= 400 && status < 500) return
      await new Promise(resolve => setTimeout(resolve, retryMs))
    }
  }

  async #read(isLive: boolean, signal: AbortSignal, onChange: () => void): Promise<void> {
    const after = this.buffer.cursor
    const rest = { ...(after && { after, lines: linesMax }), follow: isLive ? 1 : undefined }
    const response = await send(
      api('GET /fnd/v1/logs', { query: { ...this.#params, ...rest } }),
      signal,
    )
    const gap = { missing: missingNodesOf(response) }
    reportGap(this, gap)
    this.isCut ||= response.headers.has('fnd-truncated')
    this.error = undefined
    for await (const lines of readLines(response.body ?? new Blob().stream())) {
      this.buffer.add(lines)
      this.isLoaded ||= isLive
      this.#readMs = Date.now()
      const isBack = (node: number) => lines.some(line => line.cursor && line.node === node)
      if (gap.missing.some(isBack)) {
        gap.missing = gap.missing.filter(node => !isBack(node))
        reportGap(this, gap)
      }
      onChange()
    }
    this.isLoaded = true
  }
}

/** Waits while `params` is undefined. */
export function useLogStream(params: Params | undefined, isLive: boolean): LogStream {
  const stream = useMemo(() => new LogStream(params ?? {}), [JSON.stringify(params)])
  const [, setRevision] = useState(0)
  const isHeld = !isVisible.value || (isSelecting.value && stream.isLoaded)
  useEffect(() => {
    if (params === undefined || isHeld) return undefined
    const ended = new AbortController()
    let timer: ReturnType<typeof setTimeout> | undefined
    const paint = () => {
      timer = undefined
      setRevision(revision => revision + 1)
    }
    void stream.run(isLive, ended.signal, () => {
      if (timer === undefined) timer = setTimeout(paint, paintMs)
    })
    return () => {
      ended.abort()
      reportGap(stream)
    }
  }, [stream, isLive, isHeld])
  return stream
}
