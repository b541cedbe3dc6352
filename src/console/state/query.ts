/** Reads that repeat while the tab is visible. A failure keeps the last data, marked as stale. */
import { effect, signal } from '@preact/signals'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { ResultOf, RouteKey } from '../../wire/routes.ts'
import {
  type ApiError,
  type ApiRequest,
  errorOf,
  missingNodesOf,
  responseMsMax,
  send,
} from './api.ts'
import { isSelecting, isVisible } from './page.ts'

export interface Query<T> {
  readonly data?: T | undefined
  readonly error?: ApiError | undefined
  /** The data is that of the previous filter or page. */
  readonly isOutdated?: boolean
}

export interface Gap {
  readonly missing: readonly number[]
  /** The time of the data, if it could not be refreshed. */
  readonly staleMs?: number | undefined
}

/** What the data on the screen lacks, by its reader. */
export const gaps = signal<ReadonlyMap<object, Gap>>(new Map())

export function reportGap(reader: object, gap?: Gap): void {
  const next = new Map(gaps.peek())
  if (gap && (gap.missing.length > 0 || gap.staleMs)) gaps.value = next.set(reader, gap)
  else if (next.delete(reader)) gaps.value = next
}

const revision = signal(0)

export function refresh(): void {
  revision.value += 1
}

export interface QueryOptions<T> {
  readonly everyMs?: number
  /** Shows the previous data while that of a new URL loads. */
  readonly keepsData?: boolean
  /** The data is loaded anew when this changes. */
  readonly version?: string | undefined
  /** Updates the data even while text is selected. */
  readonly isUrgent?: boolean
  readonly read?: (response: Response) => Promise<T>
}

/** Data that has missed its refresh by this much is stale, as after a return to the tab. */
const overdueMs = 30_000
/** A response within this time makes a notice about stale data unnecessary. */
const graceMs = 2000

function poll<T>(target: ApiRequest, options: QueryOptions<T>, show: (query: Query<T>) => void) {
  const { everyMs = 5000, isUrgent, read = response => response.json() } = options
  const reader = {}
  let hasFailed = false
  let last: { data: T; atMs: number; missing: number[] } | undefined
  const stop = effect(() => {
    // Reading the revision makes every `refresh` run this again.
    void revision.value
    if (!isVisible.value) return undefined
    const ended = new AbortController()
    let timer: ReturnType<typeof setTimeout> | undefined
    const load = async (isPoll: boolean) => {
      let error: ApiError | undefined
      if (last && Date.now() - last.atMs > everyMs + overdueMs) {
        const gap = { missing: last.missing, staleMs: last.atMs }
        timer = setTimeout(() => reportGap(reader, gap), graceMs)
      }
      try {
        const signal = AbortSignal.any([ended.signal, AbortSignal.timeout(responseMsMax)])
        const response = await send(target, signal)
        last = { data: await read(response), atMs: Date.now(), missing: missingNodesOf(response) }
      } catch (cause) {
        error = errorOf(cause)
      }
      if (ended.signal.aborted) return
      clearTimeout(timer)
      if (error?.status === 404) last = undefined
      reportGap(reader, last && { missing: last.missing, staleMs: error && last.atMs })
      const mayWait = isPoll && !isUrgent && !error && !hasFailed
      if (!mayWait || !isSelecting.peek()) show({ data: last?.data, error })
      hasFailed = error !== undefined
      timer = setTimeout(() => void load(true), error ? Math.min(everyMs, 3000) : everyMs)
    }
    void load(false)
    return () => {
      ended.abort()
      clearTimeout(timer)
    }
  })
  return () => {
    stop()
    reportGap(reader)
  }
}

/** Loads nothing while `request` is undefined. */
export function useQuery<Key extends RouteKey, T = ResultOf<Key>>(
  request: ApiRequest<Key> | undefined,
  options: QueryOptions<T> = {},
): Query<NoInfer<T>> {
  const target = request && `${request.path} ${options.version}`
  const [state, setState] = useState<Query<T> & { target?: string | undefined }>({})
  const focused = useRef<readonly (Element | null | undefined)[]>([])
  useEffect(() => {
    if (request === undefined) return undefined
    return poll(request, options, query => {
      const element = document.activeElement
      focused.current = [element, element?.closest('.card'), element?.closest('main')]
      setState({ ...query, target })
    })
  }, [target, options.everyMs])
  useLayoutEffect(() => {
    // A browser takes the focus from a row that moves. If the row is gone, its card gets it.
    const element = focused.current.find(one => one?.isConnected)
    const { activeElement, body } = document
    if (!(element instanceof HTMLElement) || element === body || activeElement !== body) return
    if (element.matches('.card')) element.tabIndex = -1
    element.focus({ preventScroll: true })
  }, [state])
  if (state.target === target) return state
  return options.keepsData ? { data: state.data, isOutdated: true } : {}
}

export function mapQuery<T, U>(query: Query<T>, map: (data: T) => U | undefined): Query<U> {
  return { ...query, data: query.data === undefined ? undefined : map(query.data) }
}
