/** A list of log lines that has only the visible ones in the document. */
import type { RefObject } from 'preact'
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import { originText } from '../../../model/logs/log-origin.ts'
import type { WireLogLine } from '../../../wire/logs.ts'
import { localTime } from '../../lib/format.ts'
import {
  type Geometry,
  lineAt,
  offsetsOf,
  rowPx,
  shiftOf,
  shownText,
} from '../../lib/log-layout.ts'
import { type LineBuffer, sourceOf } from '../../lib/log-lines.ts'
import { useCluster } from '../../state/cluster.ts'
import { Button } from '../../ui/basics.tsx'
import { LogText } from '../../ui/message.tsx'

const spareLines = 15
/** The width of `.ruler` in the styles. */
const rulerColumns = 100

interface LinesProps {
  buffer: LineBuffer
  search: string | undefined
  /** The index of the selected line, or -1. */
  selected: number
  onSelect: (line: WireLogLine | undefined) => void
}

function useGeometry(element: RefObject<HTMLElement | null>): Geometry {
  const [geometry, setGeometry] = useState<Geometry>({ columns: 100, headRows: 0 })
  useLayoutEffect(() => {
    const list = element.current
    if (list === null) return undefined
    const measure = () => {
      const [ruler, line, text] = ['.ruler', '.line', '.text'].map(selector =>
        list.querySelector(selector)?.getBoundingClientRect(),
      )
      if (!ruler?.width || !line || !text) return
      setGeometry({
        columns: Math.max(1, Math.floor((text.width * rulerColumns) / ruler.width)),
        headRows: Math.round((text.top - line.top) / rowPx),
      })
    }
    measure()
    const observer = new ResizeObserver(measure)
    observer.observe(list)
    return () => observer.disconnect()
  }, [])
  return geometry
}

/** Follows the end until the user scrolls up, and then keeps the same lines in view. */
function useScrolling({ lines, widths, dropped }: LineBuffer, selected: number) {
  const element = useRef<HTMLDivElement>(null)
  const geometry = useGeometry(element)
  const offsets = useMemo(
    () => offsetsOf(widths, geometry),
    [widths, widths.length, dropped, geometry],
  )
  const topOf = (index: number) => offsets[index] ?? 0
  const [top, setTop] = useState<number | undefined>(undefined)
  const seen = useRef({ offsets, dropped, scrollTop: 0 })
  useLayoutEffect(() => {
    const list = element.current
    if (list === null) return
    const before = seen.current
    const shiftPx = shiftOf(before.offsets, offsets, dropped - before.dropped, before.scrollTop)
    // The user may have scrolled up since the last event.
    const hasLeft = list.scrollTop < Math.min(before.scrollTop, endOf(list)) - 1
    if (top === undefined && !hasLeft) list.scrollTop = list.scrollHeight
    else if (shiftPx !== 0) list.scrollTop = before.scrollTop + shiftPx
    seen.current = { offsets, dropped, scrollTop: list.scrollTop }
  })
  useLayoutEffect(() => {
    const list = element.current
    if (list === null || selected < 0) return
    const lowest = topOf(selected + 1) - list.clientHeight
    list.scrollTop = Math.min(topOf(selected), Math.max(list.scrollTop, lowest))
    setTop(list.scrollTop)
  }, [lines[selected], geometry])
  const onScroll = () => {
    const list = element.current
    if (list === null) return
    setTop(endOf(list) - list.scrollTop < rowPx / 2 && selected < 0 ? undefined : list.scrollTop)
  }
  const toEnd = () => {
    seen.current.scrollTop = 0
    setTop(undefined)
  }
  const fromPx = top ?? topOf(lines.length) - innerHeight
  const start = Math.max(0, lineAt(offsets, fromPx) - spareLines)
  const end = lineAt(offsets, fromPx + innerHeight) + spareLines
  return { element, start, end, topOf, isAtEnd: top === undefined, onScroll, toEnd }
}

function endOf(list: HTMLElement): number {
  return list.scrollHeight - list.clientHeight
}

export function Lines({ buffer, search, selected, onSelect }: LinesProps) {
  const { lines, dropped } = buffer
  const { element, start, end, topOf, isAtEnd, onScroll, toEnd } = useScrolling(buffer, selected)
  const { nodeName, streamClassOf } = useCluster()
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key === 'Escape') return onSelect(undefined)
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key]
    if (step === undefined) return
    event.preventDefault()
    let next = selected < 0 ? Math.min(end, lines.length) - 1 : selected + step
    // Notices have no cursor, by which the URL could name them.
    while (lines[next] && !lines[next]?.cursor) next += step
    if (lines[next]) onSelect(lines[next])
  }
  const onClick = ({ target }: MouseEvent) => {
    const number = (target as Element).closest('.line')?.id.slice('line-'.length)
    if (number && getSelection()?.isCollapsed) onSelect(lines[Number(number) - dropped])
  }
  const resume = () => {
    onSelect(undefined)
    toEnd()
  }
  const isShown = selected >= start && selected < end
  return (
    <div class="log-frame">
      <div
        ref={element}
        class="log-lines"
        role="listbox"
        aria-label="Log lines"
        aria-activedescendant={isShown ? `line-${dropped + selected}` : undefined}
        tabIndex={0}
        {...{ onScroll, onKeyDown, onClick }}
      >
        <div class="ruler" />
        <div style={{ minHeight: `${topOf(lines.length)}px`, paddingTop: `${topOf(start)}px` }}>
          {lines.slice(start, end).map((line, at) => (
            <Line
              key={dropped + start + at}
              number={dropped + start + at}
              heightPx={topOf(start + at + 1) - topOf(start + at)}
              isSelected={start + at === selected}
              node={nodeName(line.node)}
              streamClass={streamClassOf(line)}
              {...{ line, search }}
            />
          ))}
        </div>
      </div>
      {!isAtEnd && (
        <Button icon="down" onClick={resume}>
          Jump to the end
        </Button>
      )}
    </div>
  )
}

interface LineProps {
  line: WireLogLine
  number: number
  heightPx: number
  node: string
  streamClass: string
  isSelected: boolean
  search: string | undefined
}

function Line({ line, number, heightPx, node, streamClass, isSelected, search }: LineProps) {
  const time = localTime(line.time)
  return (
    // biome-ignore lint/a11y/useFocusableInteractive: the list has the focus, and names its line.
    <div
      id={`line-${number}`}
      class={`line ${streamClass}`}
      style={{ minHeight: `${heightPx}px` }}
      role="option"
      aria-selected={isSelected}
    >
      <span class="muted">
        <span class="minor">{time.slice(5, 11)}</span>
        {time.slice(11)}
      </span>
      <span class="node muted minor">{node}</span>
      <span class="source muted">{sourceOf(line)}</span>
      <span class="origin muted">{originText(line)}</span>
      <span class="text">
        <LogText text={shownText(line.text)} search={search} />
      </span>
    </div>
  )
}
