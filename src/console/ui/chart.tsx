import { useEffect, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'
import { none, shortTime } from '../lib/format.ts'
import { type Marker, placeLabels } from '../lib/markers.ts'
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
  markers: readonly Marker[]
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
    padding: [20, 16, 0, 0],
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

function drawMarkers(plot: uPlot, markers: readonly Marker[]): void {
  const {
    ctx,
    bbox,
    data: [times],
  } = plot
  const style = getComputedStyle(document.body)
  const px = devicePixelRatio
  ctx.save()
  ctx.font = `500 ${11 * px}px ${style.fontFamily}`
  ctx.textAlign = 'center'
  ctx.textBaseline = 'bottom'
  ctx.fillStyle = style.getPropertyValue('--text')
  ctx.strokeStyle = style.getPropertyValue('--muted')
  ctx.lineWidth = px
  ctx.setLineDash([3 * px, 3 * px])
  // A line stands before the bar of its step, where it hides nothing.
  const halfStep = ((times[1] ?? 0) - (times[0] ?? 0)) / 2
  const labels = markers.map(({ step, label }) => ({
    label,
    center: Math.floor(plot.valToPos((times[step] ?? 0) - halfStep, 'x', true)) + px / 2,
    width: ctx.measureText(label).width + 8 * px,
  }))
  const lefts = placeLabels(labels, bbox.left + bbox.width + 8 * px)
  for (const [at, { label, center, width }] of labels.entries()) {
    const left = lefts[at]
    // A label may span other lines, so its own is stronger and has a head.
    ctx.globalAlpha = left === undefined ? 0.5 : 1
    ctx.stroke(new Path2D(`M${center} ${bbox.top}v${bbox.height}`))
    if (left === undefined) continue
    ctx.fill(new Path2D(`M${center} ${bbox.top}l${-3.5 * px} ${-5 * px}h${7 * px}z`))
    ctx.fillText(label, left + width / 2, bbox.top - 7 * px)
  }
  ctx.restore()
}

/** The legend shows the figures of the whole range, or those under the pointer. */
export function Chart(props: ChartProps) {
  const { title, headline, note, times, series, markers, format } = props
  const element = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot | undefined>(undefined)
  const latestMarkers = useRef(markers)
  latestMarkers.current = markers
  const [at, setAt] = useState<number | undefined>(undefined)
  const data = [times, ...series.map(one => one.values)] as unknown as uPlot.AlignedData
  useEffect(() => {
    const parent = element.current
    if (parent === null) return undefined
    const hooks = {
      setCursor: [({ cursor }: uPlot) => setAt(cursor.idx ?? undefined)],
      draw: [(made: uPlot) => drawMarkers(made, latestMarkers.current)],
    }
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
  const pointed =
    markers.find(({ step }) => step === at) ?? markers.find(({ step }) => step - 1 === at)
  const deploys = markers.map(
    ({ step, description }) =>
      `. Deployed ${description} at ${shortTime((times[step] ?? 0) * 1000)}`,
  )
  return (
    <section class="card chart" aria-label={title}>
      <h2>{title}</h2>
      <p>
        <strong>{headline}</strong>
        <span class="muted">{note}</span>
      </p>
      <div
        ref={element}
        class="plot"
        role="img"
        aria-label={`${title} over time${deploys.join('')}`}
      />
      {time !== undefined && (
        <div class="tip">
          {shortTime(time * 1000)}
          {pointed && <div>Deployed {pointed.description}</div>}
        </div>
      )}
      <ul class="legend">
        {series.map(({ label, color, values, total }) => {
          const value = at === undefined ? total : (values[at] ?? null)
          return (
            <li key={label} style={{ '--tone': `var(--${color})` }}>
              <span class="muted">{label}</span> {value === null ? none : format(value)}
            </li>
          )
        })}
        {markers.length > 0 && series.length < 3 && <li class="marker muted">Deploy</li>}
      </ul>
    </section>
  )
}
