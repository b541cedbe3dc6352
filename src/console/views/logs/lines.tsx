/** A list of log lines that has only the visible ones in the document. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { WireLogLine } from '../../../wire/logs.ts'
import { localTime } from '../../lib/format.ts'
import type { LineBuffer } from '../../lib/log-lines.ts'
import { useCluster } from '../../state/cluster.ts'
import { Button } from '../../ui/basics.tsx'
import { LogText } from '../../ui/message.tsx'

/** The height of `.line` in the styles. */
const rowPx = 22
const spareRows = 15

interface LinesProps {
  buffer: LineBuffer
  search: string | undefined
  /** The index of the selected line, or -1. */
  selected: number
  onSelect: (line: WireLogLine | undefined) => void
}

/** Follows the end until the user scrolls up, and then keeps the same lines in view. */
function useScrolling({ lines, dropped }: LineBuffer, selected: number) {
  const element = useRef<HTMLDivElement>(null)
  const [top, setTop] = useState<number | undefined>(undefined)
  const seen = useRef({ dropped, scrollTop: 0 })
  useLayoutEffect(() => {
    const list = element.current
    if (list === null) return
    const lostPx = (dropped - seen.current.dropped) * rowPx
    // The user may have scrolled up since the last event.
    const hasLeft = list.scrollTop < Math.min(seen.current.scrollTop, endOf(list)) - 1
    if (top === undefined && !hasLeft) list.scrollTop = list.scrollHeight
    else if (lostPx > 0) list.scrollTop -= lostPx
    seen.current = { dropped, scrollTop: list.scrollTop }
  })
  useLayoutEffect(() => {
    const list = element.current
    if (list === null || selected < 0) return
    const lowest = (selected + 1) * rowPx - list.clientHeight
    list.scrollTop = Math.max(lowest, Math.min(list.scrollTop, selected * rowPx))
    setTop(list.scrollTop)
  }, [lines[selected]])
  const onScroll = () => {
    const list = element.current
    if (list === null) return
    setTop(endOf(list) - list.scrollTop < rowPx / 2 && selected < 0 ? undefined : list.scrollTop)
  }
  const toEnd = () => {
    seen.current.scrollTop = 0
    setTop(undefined)
  }
  const rows = Math.ceil(innerHeight / rowPx)
  const first = top === undefined ? lines.length - rows : Math.floor(top / rowPx)
  const range = { start: Math.max(0, first - spareRows), end: first + rows + spareRows }
  return { element, ...range, isAtEnd: top === undefined, onScroll, toEnd }
}

function endOf(list: HTMLElement): number {
  return list.scrollHeight - list.clientHeight
}

export function Lines({ buffer, search, selected, onSelect }: LinesProps) {
  const { lines, dropped } = buffer
  const { element, start, end, isAtEnd, onScroll, toEnd } = useScrolling(buffer, selected)
  const { nodeName } = useCluster()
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
        <div style={{ height: `${lines.length * rowPx}px`, paddingTop: `${start * rowPx}px` }}>
          {lines.slice(start, end).map((line, at) => (
            <Line
              key={dropped + start + at}
              number={dropped + start + at}
              isSelected={start + at === selected}
              node={nodeName(line.node)}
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
  node: string
  isSelected: boolean
  search: string | undefined
}

function Line({ line, number, node, isSelected, search }: LineProps) {
  const time = localTime(line.time)
  return (
    // biome-ignore lint/a11y/useFocusableInteractive: the list has the focus, and names its line.
    <div
      id={`line-${number}`}
      class={`line ${line.stream}`}
      role="option"
      aria-selected={isSelected}
    >
      <span class="muted">
        <span class="minor">{time.slice(5, 11)}</span>
        {time.slice(11, 19)}
        <span class="detail">{time.slice(19)}</span>
      </span>
      <span class="node muted minor">{node}</span>
      <span class="source muted">
        {line.fn && <span class="detail">{line.app}/</span>}
        {line.fn}
      </span>
      <span class="text">
        <LogText text={line.text.slice(0, 500)} search={search} />
      </span>
    </div>
  )
}
