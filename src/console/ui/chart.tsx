import { useEffect, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'
import { none, shortTime } from '../lib/format.ts'
import { theme } from '../state/page.ts'

export interface Series {
  readonly label: string
  /** The name of a colour of the theme. */
  readonly color: string
  readonly values: readonly (number | null)[]
  /** The figure for the whole range. */
  readonly total: number | null
}

interface ChartProps {
  title: string
  kind: 'bars' | 'lines'
  headline: string
  note: string
  /** In seconds. */
  times: readonly number[]
  series: readonly Series[]
  format: (value: number) => string
  formatAxis?: (value: number) => string
}

function optionsOf(props: ChartProps, element: HTMLElement): uPlot.Options {
  const { kind, series, format, formatAxis = format } = props
  const style = getComputedStyle(element)
  const color = (name: string) => style.getPropertyValue(`--${name}`)
  const axis = { stroke: color('muted'), font: `11px ${style.fontFamily}`, ticks: { show: false } }
  const isBars = kind === 'bars'
  const tick = (seconds: number, stepS: number) =>
    shortTime(seconds * 1000).split(', ')[stepS >= 86_400 ? 0 : 1] ?? ''
  // Half a step on each side keeps the first and the last bar whole.
  const padded = ({ data: [[first = 0, second = 0]] }: uPlot, min: number, max: number) =>
    [min - (second - first) / 2, max + (second - first) / 2] as uPlot.Range.MinMax
  return {
    width: element.clientWidth,
    height: element.clientHeight,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, points: { show: false }, sync: { key: 'time' } },
    scales: {
      x: { range: padded },
      y: { range: (_, __, max) => [0, Math.max(max ?? 0, isBars ? 4 : 1) * 1.05] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 64,
        grid: { show: false },
        values: (_, splits, __, ___, stepS) => splits.map(seconds => tick(seconds, stepS)),
      },
      {
        ...axis,
        size: isBars ? 40 : 52,
        space: 26,
        grid: { stroke: color('line'), width: 1 },
        values: (_, splits) => splits.map(value => (value === 0 ? '0' : formatAxis(value))),
      },
    ],
    series: [
      {},
      ...series.map((one): uPlot.Series => {
        const stroke = color(one.color)
        const paths = uPlot.paths.bars?.({ size: [0.7, 12] })
        if (isBars && paths) return { fill: stroke, width: 0, paths, points: { show: false } }
        // A value between two gaps has no line, so it gets a point.
        const filter = (plot: uPlot, at: number) =>
          Array.from(plot.data[at] ?? []).flatMap((value, index, all) =>
            value !== null && (all[index - 1] ?? all[index + 1] ?? null) === null ? index : [],
          )
        return { stroke, width: 1.5, points: { show: false, filter, size: 4, fill: stroke } }
      }),
    ],
  }
}

/** The legend shows the figures of the whole range, or those under the pointer. */
export function Chart(props: ChartProps) {
  const { title, headline, note, times, series, format } = props
  const element = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot | undefined>(undefined)
  const [at, setAt] = useState<number | undefined>(undefined)
  const data = [times, ...series.map(one => one.values)] as unknown as uPlot.AlignedData
  useEffect(() => {
    const parent = element.current
    if (parent === null) return undefined
    const hooks = { setCursor: [({ cursor }: uPlot) => setAt(cursor.idx ?? undefined)] }
    const made = new uPlot({ ...optionsOf(props, parent), hooks }, data, parent)
    plot.current = made
    const observer = new ResizeObserver(() =>
      made.setSize({ width: parent.clientWidth, height: parent.clientHeight }),
    )
    observer.observe(parent)
    return () => {
      observer.disconnect()
      made.destroy()
    }
  }, [theme.value])
  useEffect(() => plot.current?.setData(data), [times])
  const time = at === undefined ? undefined : times[at]
  return (
    <section class="card chart" aria-label={title}>
      <h2>{title}</h2>
      <p>
        <strong>{headline}</strong>
        <span class="muted">{time ? shortTime(time * 1000) : note}</span>
      </p>
      <div ref={element} class="plot" role="img" aria-label={`${title} over time`} />
      <ul class="legend">
        {series.map(({ label, color, values, total }) => {
          const value = at === undefined ? total : (values[at] ?? null)
          return (
            <li key={label} style={{ '--tone': `var(--${color})` }}>
              <span class="muted">{label}</span> {value === null ? none : format(value)}
            </li>
          )
        })}
      </ul>
    </section>
  )
}
