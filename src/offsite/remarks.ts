/** What the command line and the console say about a point. */
import type { WireOffsite } from '../wire/operations/offsite.ts'

export function remarksOf(point: WireOffsite['points'][number]): string[] {
  const apps = point.incomplete_apps?.join(' and ')
  return [
    point.is_damaged && 'damaged',
    point.is_complete === false && (apps ? `incomplete for ${apps}` : 'incomplete'),
    point.is_manual && 'manual',
    point.is_protected && 'protected',
  ].filter(remark => typeof remark === 'string')
}
