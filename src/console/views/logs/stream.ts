/** Reads and follows the lines of one search. It goes on where it was after a pause or a break. */
import { useEffect, useMemo, useState } from 'preact/hooks'
import { LineBuffer, linesMax, readLines } from '../../lib/log-lines.ts'
import type { Params } from '../../lib/route.ts'
import { type ApiError, api, errorOf, missingNodesOf, send } from '../../state/api.ts'
import { isSelecting, isVisible } from '../../state/page.ts'
import { reportGap, useQuery } from '../../state/query.ts'

const retryMs = 2000
const paintMs = 100

export class LogStream {
  readonly buffer = new LineBuffer()
  isLoaded = false
  /** The server has older lines. */
  isCut = false
  error: ApiError | undefined
  /** The nodes whose stored lines are lacking. Following brings only their new ones. */
  missing: readonly number[] = []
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
    this.missing = [...new Set([...this.missing, ...missingNodesOf(response)])]
    reportGap(this, { missing: this.missing })
    this.isCut ||= response.headers.has('fnd-truncated')
    this.error = undefined
    for await (const lines of readLines(response.body ?? new Blob().stream())) {
      this.buffer.add(lines)
      this.isLoaded ||= isLive
      this.#readMs = Date.now()
      onChange()
    }
    this.isLoaded = true
  }
}

/** Whether one of these nodes takes part in searches again. */
function useIsNodeBack(missing: readonly number[], generation: number): boolean {
  const probe = missing.length > 0 ? api('GET /fnd/v1/logs', { query: { lines: 0 } }) : undefined
  const read = async (response: Response): Promise<number[]> => missingNodesOf(response)
  const { data } = useQuery(probe, { read, everyMs: retryMs, version: `${generation} ${missing}` })
  return data !== undefined && missing.some(node => !data.includes(node))
}

/** Waits while `params` is undefined. It searches anew when a node that was lacking is back. */
export function useLogStream(params: Params | undefined, isLive: boolean): LogStream {
  const [generation, setGeneration] = useState(0)
  const stream = useMemo(() => new LogStream(params ?? {}), [JSON.stringify(params), generation])
  const isIncomplete = useIsNodeBack(stream.missing, generation)
  useEffect(() => {
    if (isIncomplete && (isLive || stream.buffer.lines.length === 0)) setGeneration(generation + 1)
  }, [isIncomplete, isLive])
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
