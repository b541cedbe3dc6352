/** Places deploys in a chart. Pure. */
import type { WireHistory, WirePastDeploy } from '../../wire/history.ts'

export interface Marker {
  /** The index of the chart's step in which the deploys were made. */
  readonly step: number
  /** The short text above the chart. */
  readonly label: string
  readonly description: string
}

const namedMax = 3

/** One for each step that has deploys, newest first. One function's chart needs no names. */
export function markersOf(
  {
    since,
    step_seconds: stepS,
    deploys = [],
  }: Pick<WireHistory, 'since' | 'step_seconds' | 'deploys'>,
  isOneFn: boolean,
): Marker[] {
  const stepOf = ({ time }: WirePastDeploy) =>
    Math.floor((Date.parse(time) - Date.parse(since)) / 1000 / stepS)
  return Array.from(Map.groupBy(deploys, stepOf), ([step, all]) => {
    const names = all.map(one => `${isOneFn ? '' : `${one.function} `}v${one.version}`)
    const [newest = ''] = names
    const isShared = new Set(all.map(one => one.function)).size > 1
    const more = all.length > namedMax ? ` and ${all.length - namedMax} more` : ''
    return {
      step,
      label: isShared ? `${all.length} deploys` : newest.replace(/^[^/]*\//, ''),
      description: names.slice(0, namedMax).join(', ') + more,
    }
  })
}

/**
 * Returns the left edge of each label, given from right to left. A label that would overlap a newer
 * one is left out.
 */
export function placeLabels(
  labels: readonly { readonly center: number; readonly width: number }[],
  chartWidth: number,
): (number | undefined)[] {
  let free = chartWidth
  return labels.map(({ center, width }) => {
    const left = Math.max(0, Math.min(center - width / 2, chartWidth - width))
    if (left + width > free) return undefined
    free = left
    return left
  })
}
